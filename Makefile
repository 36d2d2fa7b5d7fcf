# `make run` and `make test` install what a fresh Debian 12 lacks. CONTRIBUTING.md describes the targets.

CHECKOUT := $(dir $(abspath $(lastword $(MAKEFILE_LIST))))
# Outside the checkout, so that a fresh clone does not compile its dependencies again.
CACHE  := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/talus
VALKEY_VERSION := 9.1.0
VALKEY := $(CACHE)/valkey-server-$(VALKEY_VERSION)/bin/valkey-server
REDIS8_VERSION := 8.8.0
REDIS8 := $(CACHE)/redis-server-$(REDIS8_VERSION)/bin/redis-server
# Its `serve s3` is the object store of the tests.
RCLONE_VERSION := 1.73.3
RCLONE := $(CACHE)/rclone-$(RCLONE_VERSION)/bin/rclone
NEXTEST_VERSION := 0.9.143
DENY_VERSION := 0.19.0
DENY := $(CACHE)/cargo-deny-$(DENY_VERSION)/bin/cargo-deny
RUFF_VERSION := 0.14.10
MYPY_VERSION := 1.19.1
PYTHON_LINT := $(CACHE)/ruff-$(RUFF_VERSION)-mypy-$(MYPY_VERSION)
export CARGO_TARGET_DIR ?= $(CACHE)/target
TALUS_VALKEY ?= $(VALKEY)
TALUS_REDIS8 ?= $(REDIS8)
TALUS_RCLONE ?= $(RCLONE)

BUILD_PACKAGES := gcc g++ make libclang-dev
TEST_PACKAGES  := redis-server redis-tools curl openssl iproute2 python3-pip python3-venv e2fsprogs mount strace tcl
TEST_PACKAGES  += prometheus prometheus-redis-exporter gettext-base chromium xz-utils
# The smoke suite needs the first two, all faults of the full one the rest.
JEPSEN_PACKAGES := iproute2 nftables
JEPSEN_FULL_PACKAGES := $(JEPSEN_PACKAGES) iptables strace e2fsprogs mount etcd-server redis-server
BENCH_PACKAGES := redis-server redis-tools curl etcd-server etcd-client strace
# Clients for tests/clients/. Node.js 18 of Debian 12 is enough for them.
CLIENTS := $(CACHE)/clients
PYTHON_CLIENTS := redis==8.1.0 celery[redis]==5.7.0 kombu==5.7.0 rq==3.1.0 django==5.2.20 flask==3.1.3 \
  flask-caching==2.5.1 cachelib==0.17.2 flask-session==0.8.0 opentelemetry-proto==1.46.2
NODE_CLIENTS := redis@5.12.1 ioredis@5.9.2 bullmq@6.9.0 redlock@4.2.0 socket.io@4.8.4 socket.io-client@4.8.4 \
  @socket.io/redis-adapter@8.3.0 playwright-core@1.56.1 axe-core@4.14.1
SETUP := $(CHECKOUT).cargo/setup
install = @$(SETUP)/packages.sh $(1)
# PROGRAM, PACKAGE, VERSION: installs the package from conda-forge unless the program exists.
fetch = @[ -x $(1) ] || $(SETUP)/conda.sh $(CACHE)/$(2)-$(3) $(2)=$(3)
# Follows a step that provides a test tool. Tests without their tool are skipped, except in CI.
OPTIONAL := $(if $(filter true,$(CI))$(TALUS_TEST_ALL),,|| true)
# Precedes a command that must link RocksDB statically.
WITH_STATIC_ROCKSDB := rocksdb=$$($(SETUP)/rocksdb.sh $(CACHE) static) && env $$rocksdb
# Always the whole workspace: another selection enables other features, and so compiles dependencies again.
CARGO_FLAGS := --workspace --locked
INTEGRATION := cargo test $(CARGO_FLAGS) --test integration
DEBUG := $(CARGO_TARGET_DIR)/debug
RELEASE := $(CARGO_TARGET_DIR)/release
# A build with known bugs, kept apart from the one that people use.
MUTANTS := $(CACHE)/mutants/talus
# Reports of every run but the smoke suite's, of which the last are kept.
JEPSEN_OUT ?= $(CACHE)/jepsen
NOW := $(shell date +%Y%m%dT%H%M%S)
smoke = rm -rf $(JEPSEN_OUT)/smoke && \
  $(1)/talus-jepsen suite smoke --talus $(1)/talus --out $(JEPSEN_OUT)/smoke
# Out of the source package of Debian's redis-server.
REDIS_TESTS := $(CACHE)/redis-tests
COMPAT := tests/compatibility/run.py --tests $(REDIS_TESTS)
ARGS ?=

.PHONY: run build dist test test-full one quick differential compat lint audit doc docs jepsen jepsen-full jepsen-mutants simulate bench fix
.PHONY: test-mutants bench-transactions bench-instructions setup-peers
.PHONY: bench-growth fuzz harness upgrade relatives setup setup-lint setup-nextest setup-test setup-compat setup-node setup-clients setup-jepsen setup-jepsen-full setup-bench

run: build
	$(RELEASE)/talus serve $(ARGS)

build: setup
	cargo build --locked --release --bin talus

# For production: faster than `build`, and takes about an hour more on two slow cores.
LLVM = $(shell rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
dist: setup
	$(call install,llvm-$(LLVM) python3 redis-server redis-tools)
	cargo build --locked --release --bin talus --example load
	$(WITH_STATIC_ROCKSDB) benches/dist.sh $(RELEASE) llvm-profdata-$(LLVM)

# .config/nextest.toml lists the tests that only `make test-full` runs.
test: export PROPTEST_RNG_SEED ?= 1
test: setup-test setup-jepsen setup-compat lint
	cargo nextest run $(CARGO_FLAGS) $(NEXTEST_ARGS)
	cargo test $(CARGO_FLAGS) --doc --quiet
	@if [ -d $(REDIS_TESTS) ] && command -v tclsh >/dev/null; then $(COMPAT) --talus $(DEBUG)/talus --fast; \
	  else echo "skipped: Redis's own tests (they need its source package and tclsh)"; false $(OPTIONAL); fi
	$(call smoke,$(DEBUG))

test-full: NEXTEST_ARGS := --ignore-default-filter
test-full: test doc static
	@if [ -d $(REDIS_TESTS) ] && command -v tclsh >/dev/null; then $(COMPAT) --talus $(DEBUG)/talus --fast --shards 16; fi
	cargo fetch --locked --quiet # the licences of all crates are packed, without a network
	tests/packages/install.sh $(STATIC) deb

# The integration tests whose names contain TEST, or those of a crate: make one CRATE=talus-commands TEST=hashes::
one: setup setup-nextest
	$(if $(CRATE),,cargo build $(CARGO_FLAGS) --bin talus --example next)
	cargo nextest run $(if $(CRATE),--locked --package $(CRATE),$(CARGO_FLAGS) --test integration) \
	  --ignore-default-filter $(TEST)

# The mutants that a test must catch. Some of them: make test-mutants ARGS="younger-waits"
test-mutants: setup-test
	tests/mutants/run.sh $(ARGS)

# What a new command needs: its row and its golden script.
quick:
	@$(MAKE) --no-print-directory one TEST="tidy:: in_process"

# Random sessions for ten minutes, or so long: make differential SECONDS=3600. Of one group: GROUP=hash
differential: setup-test
	DIFFERENTIAL_SECONDS=$(or $(SECONDS),600) $(if $(GROUP),DIFFERENTIAL=$(GROUP)) \
	  $(INTEGRATION) differential:: -- --nocapture --skip full_size_

# Fuzzes each parser for ten minutes. One, for longer: make fuzz TARGETS=rdb SECONDS=3600
TARGETS ?= resp rdb aof config json lua lua-libraries
LIBFUZZER := --features talus-fuzz/libfuzzer
fuzz: setup
	RUSTC_WORKSPACE_WRAPPER=$(CHECKOUT)tests/fuzz/instrument.sh cargo build $(CARGO_FLAGS) $(LIBFUZZER) --bin talus-fuzz
	tests/fuzz/run.sh $(DEBUG)/talus-fuzz $(CACHE)/fuzz $(or $(SECONDS),600) $(TARGETS)

# Redis's own tests, all of them; some units: make compat ARGS="type/hash keyspace"
compat: build setup-test $(REDIS_TESTS)
	$(COMPAT) --talus $(RELEASE)/talus $(ARGS)

# A rolling upgrade from another commit and back, under load: make upgrade FROM=HEAD~5; from a binary: PREVIOUS=/path/talus.
# That commit gets a target directory of its own: cargo would take its files for those of this one.
FROM ?= HEAD~1
OLDER := $(CACHE)/previous
upgrade: setup
ifndef PREVIOUS
	rm -rf $(OLDER)/source && mkdir -p $(OLDER)/source && git archive $(FROM) | tar -xm -C $(OLDER)/source
	cd $(OLDER)/source && $(WITH_STATIC_ROCKSDB) CARGO_TARGET_DIR=$(OLDER)/target cargo build --locked --release --bin talus
endif
	TALUS_PREVIOUS=$(abspath $(or $(PREVIOUS),$(OLDER)/target/release/talus)) \
	  $(INTEGRATION) rolling:: -- --ignored

# The ways in from Kvrocks and from later versions of Redis, which come from conda-forge: a gigabyte.
LATER_REDIS := $(foreach version,7.4.0 8.6.2 $(REDIS8_VERSION),$(CACHE)/redis-server-$(version))
KVROCKS := $(CACHE)/kvrocks-2.14.0
relatives: setup $(LATER_REDIS) $(KVROCKS)
	TALUS_LATER_REDIS="$(LATER_REDIS:=/bin/redis-server)" TALUS_KVROCKS=$(KVROCKS)/bin/kvrocks \
	  $(INTEGRATION) relatives:: -- --ignored

$(LATER_REDIS) $(KVROCKS):
	$(SETUP)/conda.sh $@ $$(echo $(@F) | sed 's/-\([0-9]\)/=\1/')

# As many seeds as fit: make simulate ARGS="--minutes 240"; one again: ARGS="--first 17 --seeds 1".
simulate: setup
	cargo build --locked --release --package talus-simulation
	$(RELEASE)/talus-simulation $(or $(ARGS),--first $$(date +%s)000 --minutes 60)

# compare.sh is older than this check.
SHELL_SCRIPTS = $(filter-out benches/compare.sh,$(wildcard .ci/run .cargo/setup/*.sh benches/*.sh conf/*/*.sh tests/*/*.sh))
# The other Python files are older than these checks.
PYTHON_SOURCES := benches/scale
lint: setup setup-lint
	cargo fmt --all --check
	@if command -v shellcheck >/dev/null; then shellcheck --external-sources $(SHELL_SCRIPTS); \
	  else echo "skipped: shellcheck"; false $(OPTIONAL); fi
	@if [ -x $(PYTHON_LINT)/bin/mypy ]; then $(PYTHON_LINT)/bin/ruff check --no-cache $(PYTHON_SOURCES) && \
	  $(PYTHON_LINT)/bin/mypy --strict --cache-dir $(PYTHON_LINT)/cache $(PYTHON_SOURCES); \
	  else echo "skipped: ruff and mypy"; false $(OPTIONAL); fi
	@if [ -x $(DENY) ]; then $(DENY) --locked --workspace check bans licenses sources; \
	  else echo "skipped: licences and versions with known advisories (deny.toml)"; fi
	cargo clippy $(CARGO_FLAGS) $(LIBFUZZER) --all-targets -- -D warnings

# All of RustSec's advisories, as they are today. It needs GitHub, so it is no part of `make test`.
audit: setup-lint
	$(DENY) --locked --workspace check advisories

doc: setup
	RUSTDOCFLAGS="-D warnings" cargo doc $(CARGO_FLAGS) --no-deps --quiet

# The book that every node serves at /docs/, as files. Elsewhere: make docs BOOK=DIR
BOOK ?= $(CACHE)/book
docs: build
	$(RELEASE)/talus docs $(BOOK)

harness: build
	cargo build --locked --release --package talus-jepsen

# Real clusters, faults, checkers: jepsen/README.md. ARGS="--seed 7" repeats a suite.
jepsen: harness setup-jepsen
	$(call smoke,$(RELEASE)) $(ARGS)

jepsen-full: harness setup-jepsen-full
	$(RELEASE)/talus-jepsen suite full --talus $(RELEASE)/talus --out $(JEPSEN_OUT)/full-$(NOW) $(ARGS)
	$(RELEASE)/talus-jepsen suite large-data --talus $(RELEASE)/talus --out $(JEPSEN_OUT)/large-data-$(NOW) $(ARGS)
	$(RELEASE)/talus-jepsen suite cross-shard --talus $(RELEASE)/talus --out $(JEPSEN_OUT)/cross-shard-$(NOW) $(ARGS)

jepsen-mutants: harness setup-jepsen-full
	cargo build --locked --release --bin talus --features mutants
	@mkdir -p $(dir $(MUTANTS)) && mv $(RELEASE)/talus $(MUTANTS)
	cargo build --locked --release --bin talus
	$(RELEASE)/talus-jepsen mutants --talus $(MUTANTS) --out $(JEPSEN_OUT)/mutants-$(NOW) $(ARGS)

# benches/METHOD.md describes these targets. With what `make dist` has built: make bench BUILD="release dist"
BUILD ?= release
BENCH_REDIS := $(CACHE)/redis-server-8.8.0
BENCH_SERVERS = $(foreach build,$(BUILD),--talus "Talus $(build)=$(CARGO_TARGET_DIR)/$(build)/talus") \
  --redis Redis=$(BENCH_REDIS)/bin/redis-server --redis Valkey=$(TALUS_VALKEY)
# ARGS that start with a number of rounds select rows of compare.sh.
ifeq ($(filter 1% 2% 3% 4% 5% 6% 7% 8% 9%,$(firstword $(ARGS))),)
bench: build setup-peers $(KVROCKS)
	benches/scale/headline.py $(BENCH_SERVERS) --kvrocks Kvrocks=$(KVROCKS)/bin/kvrocks $(ARGS)
else
bench: setup-bench $(BENCH_REDIS)
	cargo build --locked --release --bin talus --example load
	for build in $(BUILD); do \
	  REDIS_SERVER=$(BENCH_REDIS)/bin/redis-server benches/compare.sh $(CARGO_TARGET_DIR)/$$build $(ARGS) || exit; done
endif

bench-instructions: build setup-peers
	$(call install,valgrind)
	benches/scale/instructions.py $(BENCH_SERVERS) --out $(CACHE)/callgrind $(ARGS)

# Next to an earlier build: make bench-transactions ARGS="--previous /path/talus"
bench-transactions: build
	$(call install,python3 redis-tools)
	benches/scale/transactions.py $(RELEASE)/talus $(ARGS)

# Each command family at three sizes, next to Redis. Some rows: make bench-growth ARGS="zset json"
bench-growth: build setup-bench
	benches/scale/growth.py $(RELEASE)/talus $(ARGS)

fix: setup
	cargo fmt --all
	cargo clippy $(CARGO_FLAGS) --all-targets --fix --allow-dirty

setup:
	$(call install,$(BUILD_PACKAGES))
	@$(SETUP)/configure.sh $(CACHE) TALUS_VALKEY=$(TALUS_VALKEY) TALUS_REDIS8=$(TALUS_REDIS8) \
	  TALUS_RCLONE=$(TALUS_RCLONE) TALUS_CLIENTS=$(CLIENTS)

setup-lint:
	$(call install,shellcheck python3-venv) $(OPTIONAL)
	@[ -x $(PYTHON_LINT)/bin/mypy ] || { python3 -m venv $(PYTHON_LINT) && $(PYTHON_LINT)/bin/pip install --quiet \
	  --disable-pip-version-check ruff==$(RUFF_VERSION) mypy==$(MYPY_VERSION); } $(OPTIONAL)
	$(call fetch,$(DENY),cargo-deny,$(DENY_VERSION)) $(OPTIONAL)

setup-nextest:
	@command -v cargo-nextest >/dev/null || cargo install --locked --debug cargo-nextest@$(NEXTEST_VERSION)

# Debian 12 has neither Valkey nor Redis 8, and its rclone cannot serve S3.
setup-test: setup setup-nextest
	$(call install,$(TEST_PACKAGES)) $(OPTIONAL)
	$(call fetch,$(TALUS_VALKEY),valkey-server,$(VALKEY_VERSION)) $(OPTIONAL)
	$(call fetch,$(TALUS_REDIS8),redis-server,$(REDIS8_VERSION)) $(OPTIONAL)
	$(call fetch,$(TALUS_RCLONE),rclone,$(RCLONE_VERSION)) $(OPTIONAL)
	@command -v npm >/dev/null || $(MAKE) --no-print-directory setup-node
	@[ "$$(cat $(CLIENTS)/versions 2>/dev/null)" = "$(PYTHON_CLIENTS) $(NODE_CLIENTS)" ] || \
	  $(MAKE) --no-print-directory setup-clients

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
	@[ -d $(REDIS_TESTS) ] || $(MAKE) --no-print-directory $(REDIS_TESTS) $(OPTIONAL)

# Apart from the other packages: another Node.js than Debian's brings its own npm.
setup-node:
	$(call install,nodejs npm) $(OPTIONAL)

setup-clients:
	@mkdir -p $(CLIENTS)
	@python3 -m venv $(CLIENTS)/venv && \
	  $(CLIENTS)/venv/bin/pip install --quiet --disable-pip-version-check $(PYTHON_CLIENTS) && \
	  npm install --prefix $(CLIENTS) --no-audit --no-fund --no-save --ignore-scripts --loglevel error $(NODE_CLIENTS) && \
	  echo "$(PYTHON_CLIENTS) $(NODE_CLIENTS)" >$(CLIENTS)/versions $(OPTIONAL)

setup-jepsen:
	$(call install,$(JEPSEN_PACKAGES)) $(OPTIONAL)

setup-jepsen-full:
	$(call install,$(JEPSEN_FULL_PACKAGES))

setup-bench: setup
	$(call install,$(BENCH_PACKAGES))

setup-peers: $(BENCH_REDIS)
	$(call install,python3 redis-tools)
	$(call fetch,$(TALUS_VALKEY),valkey-server,$(VALKEY_VERSION))

include $(CHECKOUT)conf/package/packages.mk
