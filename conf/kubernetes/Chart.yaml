apiVersion: v2
name: talus
description: A Redis-compatible, strongly consistent, durable key-value service
version: 0.1.0
appVersion: 0.1.0
