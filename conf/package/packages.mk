# The part of the Makefile that ships Talus: docs/install.md.

OUT ?= target/packages
# Nothing is built for binaries that are given: make deb BINARIES="PATH...". The first must run on this machine.
BUILDS := $(if $(BINARIES),,static)
STATIC := $(CARGO_TARGET_DIR)/static/talus
BINARIES ?= $(STATIC)
ARM64 := aarch64-unknown-linux-gnu

KUBERNETES_VERSION := 1.34.3
# Whoever changes a version here removes that directory.
CONTAINER_TOOLS := $(CACHE)/kubernetes-$(KUBERNETES_VERSION)
CONTAINER_TOOLS_VERSIONS := $(foreach it,server node client,kubernetes-$(it)=$(KUBERNETES_VERSION)) \
  kubernetes-helm=4.2.0 coredns=1.8.4 docker-compose=5.5.1
DEBIAN := $(CACHE)/debian-12

.PHONY: static tarball deb rpm image arm64 release test-packages

# The server of `make build`, but self-contained.
static: setup
	$(WITH_STATIC_ROCKSDB) cargo build --locked --release --bin talus
	install -D $(RELEASE)/talus $(STATIC)

tarball deb rpm image: $(BUILDS)
	$(call install,binutils g++ gettext-base python3 $(NEEDS_$@))
	conf/package/build.sh $@ $(OUT) $(BINARIES)
NEEDS_rpm := rpm
NEEDS_image := buildah

# On x86-64, and with RocksDB once more. CRC32C and AES are left to the processor, as on every server of that kind.
# With another compiler than rustup's: make arm64 RUSTC=PATH
arm64: setup
	$(call install,g++-aarch64-linux-gnu)
	$(if $(RUSTC),,rustup target add $(ARM64))
	PATH="$(CHECKOUT).cargo/unity:$$PATH" ROCKSDB_COMPILE=1 ROCKSDB_STATIC=1 \
	  RUSTFLAGS="-C linker=aarch64-linux-gnu-gcc -C target-feature=+crc,+aes" \
	  cargo build --locked --release --bin talus --target $(ARM64)

# All that is published, in a directory of its own.
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' $(CHECKOUT)Cargo.toml)
RELEASED := $(OUT)/talus-$(VERSION)
release: $(if $(BUILDS),dist arm64)
	rm -rf $(RELEASED)
	$(MAKE) --no-print-directory tarball deb rpm image OUT=$(RELEASED) \
	  BINARIES="$(if $(BUILDS),$(CARGO_TARGET_DIR)/dist/talus $(CARGO_TARGET_DIR)/$(ARM64)/release/talus,$(BINARIES))"
	conf/package/sbom.py >$(RELEASED)/talus-$(VERSION).cdx.json
	cp CHANGELOG.md $(RELEASED)
	cd $(RELEASED) && sha256sum -- * >SHA256SUMS

# As root, for some minutes. Some of them: make test-packages ONLY="systemd kubernetes"
ONLY ?= install systemd image chart kubernetes
IMAGE = $(OUT)/talus-$(VERSION)-$(shell dpkg --print-architecture).image.tar
TAKES_install := rpm
TAKES_systemd := $(DEBIAN)
TAKES_image = $(IMAGE)
TAKES_kubernetes = $(IMAGE)
test-packages: export TALUS_TEST_ALL := 1
test-packages: export PATH := $(CONTAINER_TOOLS)/bin:$(PATH)
test-packages: image $(DEBIAN) $(CONTAINER_TOOLS)
	$(call install,redis-tools iproute2 iptables jq openssl procps rpm systemd-container podman aardvark-dns runc \
	  containerd containernetworking-plugins catatonit etcd-server)
	$(foreach it,$(ONLY),tests/packages/$(it).sh $(firstword $(BINARIES)) $(TAKES_$(it)) &&) true

$(DEBIAN):
	$(call install,debootstrap)
	rm -rf $@.new && debootstrap --variant=minbase --include=systemd-sysv,dbus bookworm $@.new >/dev/null && mv $@.new $@

$(CONTAINER_TOOLS):
	$(SETUP)/conda.sh $@ $(CONTAINER_TOOLS_VERSIONS)
