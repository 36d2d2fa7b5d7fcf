# `make run` and `make test` install what a fresh Debian 12 lacks; there is no third step.

CHECKOUT := $(dir $(abspath $(lastword $(MAKEFILE_LIST))))
# Outside the checkout, so that a fresh clone does not compile RocksDB again.
CACHE  := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/talus
VALKEY_VERSION := 9.1.0
VALKEY := $(CACHE)/valkey-$(VALKEY_VERSION)/bin/valkey-server
# Its `serve s3` is the object store of the tests.
RCLONE_VERSION := 1.73.3
RCLONE := $(CACHE)/rclone-$(RCLONE_VERSION)/bin/rclone
DENY_VERSION := 0.19.0
DENY := $(CACHE)/cargo-deny-$(DENY_VERSION)/bin/cargo-deny
export CARGO_TARGET_DIR ?= $(CACHE)/target
export PATH := $(CHECKOUT).cargo/unity:$(PATH)
export TALUS_VALKEY ?= $(VALKEY)
export TALUS_RCLONE ?= $(RCLONE)

BUILD_PACKAGES := gcc g++ make libclang-dev
TEST_PACKAGES  := redis-server redis-tools curl iproute2 python3-pip python3-venv e2fsprogs mount strace tcl
TEST_PACKAGES  += prometheus prometheus-redis-exporter gettext-base chromium
# The smoke suite needs the first two, all faults of the full one the rest.
JEPSEN_PACKAGES := iproute2 nftables
JEPSEN_FULL_PACKAGES := $(JEPSEN_PACKAGES) iptables strace e2fsprogs mount etcd-server redis-server
BENCH_PACKAGES := redis-server redis-tools curl etcd-server etcd-client strace
# Clients for tests/clients.rs, which looks for them here. Node.js 18 of Debian 12 is enough for them.
CLIENTS := $(abspath $(CARGO_TARGET_DIR)/..)/clients
PYTHON_CLIENTS := redis==8.1.0 celery[redis]==5.7.0 kombu==5.7.0 rq==3.1.0 django==5.2.20 flask==3.1.3 \
  flask-caching==2.5.1 cachelib==0.17.2 flask-session==0.8.0 opentelemetry-proto==1.46.2
NODE_CLIENTS := redis@5.12.1 ioredis@5.9.2 bullmq@6.9.0 redlock@4.2.0 socket.io@4.8.4 socket.io-client@4.8.4 \
  @socket.io/redis-adapter@8.3.0 playwright-core@1.56.1 axe-core@4.14.1
# One profile for everything: another one would be another build of RocksDB.
CARGO_FLAGS := --workspace --locked --release
RELEASE := $(CARGO_TARGET_DIR)/release
# A build with known bugs, kept apart from the one that people use.
MUTANTS := $(CACHE)/mutants/talus
# Reports of every run but the smoke suite's, of which the last are kept.
JEPSEN_OUT ?= $(CACHE)/jepsen
NOW := $(shell date +%Y%m%dT%H%M%S)
SMOKE := rm -rf $(JEPSEN_OUT)/smoke && \
  $(RELEASE)/talus-jepsen suite smoke --talus $(RELEASE)/talus --out $(JEPSEN_OUT)/smoke
# Out of the source package of Debian's redis-server.
REDIS_TESTS := $(CACHE)/redis-tests
COMPAT := tests/compatibility/run.py --talus $(RELEASE)/talus --tests $(REDIS_TESTS)
ARGS ?=

.PHONY: run build dist test quick differential compat lint audit doc docs jepsen jepsen-full jepsen-mutants simulate bench fix
.PHONY: upgrade relatives setup setup-test setup-compat setup-node setup-clients setup-jepsen setup-jepsen-full setup-bench

run: build
	$(RELEASE)/talus serve $(ARGS)

build: setup
	cargo build --locked --release --workspace

# For production: faster than `build`, and takes about an hour more on two slow cores.
LLVM = $(shell rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
dist: setup
	$(call install,llvm-$(LLVM) redis-server redis-tools)
	cargo build $(CARGO_FLAGS) --bins --example load
	benches/dist.sh $(RELEASE) llvm-profdata-$(LLVM)

# Everything is installed, so that a test for which something is missing fails. `make test TALUS_TEST_ALL=`
# skips it, such as what needs root.
test: export TALUS_TEST_ALL ?= 1
test: setup-test setup-jepsen setup-compat lint doc
	TALUS=$(RELEASE)/talus cargo nextest run $(CARGO_FLAGS) --no-fail-fast
	cargo test $(CARGO_FLAGS) --doc --quiet
	if [ -d $(REDIS_TESTS) ]; then $(COMPAT) --fast; else echo "skipped: Redis's own tests"; fi
	cargo fetch --locked --quiet # the licences of all crates are packed, without a network
	tests/packages/install.sh $(RELEASE)/talus deb
	$(SMOKE)

# While one writes a command: what lies below the commands stays optimised, they are not.
QUICK := cargo --config profile.release.package.talus.opt-level=0 \
  --config profile.release.package.talus.codegen-units=16 test --release --locked --quiet
quick: setup
	$(QUICK) --lib --test tidy --test golden --no-run
	$(QUICK) --lib commands::
	$(QUICK) --test tidy
	$(QUICK) --test golden in_process

# Random sessions for ten minutes, or so long: make differential SECONDS=3600. Of one group: GROUP=hash
differential: setup-test
	DIFFERENTIAL_SECONDS=$(or $(SECONDS),600) $(if $(GROUP),DIFFERENTIAL=$(GROUP)) \
	  cargo test $(CARGO_FLAGS) --test differential -- --nocapture

# Redis's own tests, all of them; some units: make compat ARGS="type/hash keyspace"
compat: build setup-test $(REDIS_TESTS)
	$(COMPAT) $(ARGS)

# A rolling upgrade from another commit and back, under load: make upgrade FROM=HEAD~5; from a binary: PREVIOUS=/path/talus.
# That commit gets a target directory of its own, RocksDB included: cargo would take its files for those of this one.
FROM ?= HEAD~1
OLDER := $(CACHE)/previous
upgrade: setup
ifndef PREVIOUS
	rm -rf $(OLDER)/source && mkdir -p $(OLDER)/source && git archive $(FROM) | tar -xm -C $(OLDER)/source
	cd $(OLDER)/source && CARGO_TARGET_DIR=$(OLDER)/target cargo build --locked --release --bin talus
endif
	TALUS_PREVIOUS=$(abspath $(or $(PREVIOUS),$(OLDER)/target/release/talus)) \
	  cargo test $(CARGO_FLAGS) --test cluster rolling:: -- --ignored

# The ways in from Kvrocks and from later versions of Redis, which come from conda-forge: a gigabyte.
LATER_REDIS := $(foreach version,7.4.0 8.6.2 8.8.0,$(CACHE)/redis-server-$(version))
KVROCKS := $(CACHE)/kvrocks-2.14.0
relatives: setup $(LATER_REDIS) $(KVROCKS)
	TALUS_LATER_REDIS="$(LATER_REDIS:=/bin/redis-server)" TALUS_KVROCKS=$(KVROCKS)/bin/kvrocks \
	  cargo test $(CARGO_FLAGS) --test cluster relatives:: -- --ignored

$(LATER_REDIS) $(KVROCKS):
	micromamba create --quiet --yes --prefix $@ --override-channels --channel conda-forge \
	  $$(echo $(@F) | sed 's/-\([0-9]\)/=\1/')

# As many seeds as fit: make simulate ARGS="--minutes 240"; one again: ARGS="--first 17 --seeds 1".
simulate: setup
	cargo build $(CARGO_FLAGS) --bin talus-simulation
	$(RELEASE)/talus-simulation $(or $(ARGS),--first $$(date +%s)000 --minutes 60)

lint: setup $(DENY)
	cargo fmt --all --check
	@if [ -x $(DENY) ]; then $(DENY) --locked --workspace check bans licenses sources; \
	  else echo "skipped: licences and versions with known advisories (deny.toml)"; fi
	cargo clippy $(CARGO_FLAGS) --all-targets -- -D warnings

# All of RustSec's advisories, as they are today. It needs GitHub, so it is no part of `make test`.
audit: $(DENY)
	$(DENY) --locked --workspace check advisories

doc: setup
	RUSTDOCFLAGS="-D warnings" cargo doc $(CARGO_FLAGS) --no-deps --quiet

# The book that every node serves at /docs/, as files. Elsewhere: make docs BOOK=DIR
BOOK ?= $(CACHE)/book
docs: build
	$(RELEASE)/talus docs $(BOOK)

# Real clusters, faults, checkers: jepsen/README.md. ARGS="--seed 7" repeats a suite.
jepsen: build setup-jepsen
	$(SMOKE) $(ARGS)

jepsen-full: build setup-jepsen-full
	$(RELEASE)/talus-jepsen suite full --talus $(RELEASE)/talus --out $(JEPSEN_OUT)/full-$(NOW) $(ARGS)

jepsen-mutants: build setup-jepsen-full
	cargo build $(CARGO_FLAGS) --bins --features mutants
	@mkdir -p $(dir $(MUTANTS)) && mv $(RELEASE)/talus $(MUTANTS)
	cargo build $(CARGO_FLAGS) --bins
	$(RELEASE)/talus-jepsen mutants --talus $(MUTANTS) --out $(JEPSEN_OUT)/mutants-$(NOW) $(ARGS)

# Of what `make dist` has built: make bench BUILD=dist
BUILD ?= release
bench: setup-bench
	cargo build $(CARGO_FLAGS) --bins --example load
	benches/compare.sh $(CARGO_TARGET_DIR)/$(BUILD) $(ARGS)

fix:
	cargo fmt --all
	cargo clippy $(CARGO_FLAGS) --all-targets --fix --allow-dirty

# Debian packages are installed only when one is missing, and only then is root needed.
define install
	@missing=""; for p in $(1); do dpkg -s $$p >/dev/null 2>&1 || missing="$$missing $$p"; done; \
	if [ -n "$$missing" ]; then \
	  sudo=""; [ "$$(id -u)" = 0 ] || sudo=sudo; \
	  echo "installing:$$missing"; \
	  $$sudo apt-get update -qq && $$sudo env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 \
	    apt-get install -y -qq --no-install-recommends $$missing >/dev/null; \
	fi
endef

setup:
	$(call install,$(BUILD_PACKAGES))

setup-test: setup
	$(call install,$(TEST_PACKAGES))
	@command -v cargo-nextest >/dev/null || cargo install --locked cargo-nextest
	@$(MAKE) --no-print-directory $(VALKEY) $(RCLONE)
	@command -v npm >/dev/null || $(MAKE) --no-print-directory setup-node
	@[ "$$(cat $(CLIENTS)/versions 2>/dev/null)" = "$(PYTHON_CLIENTS) $(NODE_CLIENTS)" ] || \
	  $(MAKE) --no-print-directory setup-clients

# In no package of Debian 12, but in conda-forge. Without it the two tests that need it fail.
$(VALKEY):
	@command -v micromamba >/dev/null && micromamba create --quiet --yes --prefix $(abspath $(@D)/..) \
	  --override-channels --channel conda-forge valkey-server=$(VALKEY_VERSION) >/dev/null || \
	  echo "Valkey could not be fetched by micromamba: install that, or set TALUS_VALKEY to a valkey-server"

# That of Debian 12 does not serve S3 yet.
$(RCLONE):
	@command -v micromamba >/dev/null && micromamba create --quiet --yes --prefix $(abspath $(@D)/..) \
	  --override-channels --channel conda-forge rclone=$(RCLONE_VERSION) >/dev/null || \
	  echo "rclone could not be fetched by micromamba: install that, or set TALUS_RCLONE to an rclone"

# To compile it would take longer than all the rest of `make lint`.
$(DENY):
	@command -v micromamba >/dev/null && micromamba create --quiet --yes --prefix $(abspath $(@D)/..) \
	  --override-channels --channel conda-forge cargo-deny=$(DENY_VERSION) >/dev/null || \
	  echo "cargo-deny could not be fetched by micromamba: install that, or name one: make DENY=PATH"

# Few machines list sources of packages, so those that this one has are read from lists of our own, which
# change nothing for anybody else.
APT := apt-get -qq -o APT::Sandbox::User=$$(id -un) -o Dir::Etc::SourceList=/dev/null \
  -o Dir::Etc::SourceParts=$(REDIS_TESTS).apt -o Dir::State::Lists=$(REDIS_TESTS).apt/lists \
  -o Dir::Cache=$(REDIS_TESTS).apt/cache
$(REDIS_TESTS):
	@rm -rf $@.*; mkdir -p $@.apt/lists/partial $@.apt/cache/archives/partial $@.new
	@for list in $(wildcard /etc/apt/sources.list /etc/apt/sources.list.d/debian.sources); do \
	  sed 's/^deb /deb-src /; s/^Types: deb$$/&-src/' $$list >$@.apt/$${list##*/}; done
	@cd $@.apt && $(APT) update && $(APT) source --download-only redis
	@tar xf $@.apt/redis_*.orig.tar.gz --strip-components=1 -C $@.new --wildcards '*/tests'
	@echo 'source $$::env(PRELUDE)' >>$@.new/tests/support/util.tcl
	@mv $@.new $@ && rm -r $@.apt

# Without a network, or where Debian's sources cannot be had, they are missing.
setup-compat:
	@[ -d $(REDIS_TESTS) ] || $(MAKE) --no-print-directory $(REDIS_TESTS) || [ -z "$$TALUS_TEST_ALL" ]

# Apart from the other packages: another Node.js than Debian's brings its own npm.
setup-node:
	$(call install,nodejs npm)

setup-clients:
	@mkdir -p $(CLIENTS)
	@python3 -m venv $(CLIENTS)/venv && \
	  $(CLIENTS)/venv/bin/pip install --quiet --disable-pip-version-check $(PYTHON_CLIENTS) && \
	  npm install --prefix $(CLIENTS) --no-audit --no-fund --no-save --ignore-scripts --loglevel error $(NODE_CLIENTS) && \
	  echo "$(PYTHON_CLIENTS) $(NODE_CLIENTS)" >$(CLIENTS)/versions || \
	  echo "client libraries could not be fetched: what needs them fails"

setup-jepsen:
	$(call install,$(JEPSEN_PACKAGES))

setup-jepsen-full:
	$(call install,$(JEPSEN_FULL_PACKAGES))

setup-bench: setup
	$(call install,$(BENCH_PACKAGES))

include $(CHECKOUT)conf/package/packages.mk
