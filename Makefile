# Entry points for building and testing. tools/setup.sh and `cargo xtask` do the work.

# Outside of the repository, so that every checkout shares one set of compiled dependencies.
export CARGO_TARGET_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/dragnet/target
BIN := $(CARGO_TARGET_DIR)/release
# tools/rocksdb.sh builds RocksDB much faster than librocksdb-sys does. These variables make the crate link that build.
ifeq ($(shell uname -s),Linux)
export ROCKSDB_LIB_DIR ?= $(shell tools/rocksdb.sh --where)
export ROCKSDB_STATIC ?= 1
export CARGO_BUILD_JOBS ?= $(shell tools/resources.sh jobs)
endif

# Makes Cargo compile exactly the files that differ from the last build, in whichever checkout that was.
CARGO := tools/with-sources.sh cargo

# LIBYARA names a source archive of YARA, which build, dist, install and image link instead of the bundled libyara.
export LIBYARA
BUILD := tools/libyara.sh $(CARGO) build --locked $(if $(LIBYARA),--no-default-features --features dragnet/system-libyara)

.DEFAULT_GOAL := help
.PHONY: help demo test check docs e2e faults servers after-test cluster bench setup build arm64 dist image install uninstall xtask env

# Where `make install` puts it; ~/.local/bin is on most people's PATH, and needs no root.
PREFIX ?= $(HOME)/.local

help: ## show this list
	@awk -F ':.*## ' '/^[a-z0-9]+:.*## / { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# The `dragnet` binary contains every program that the demo starts. `make test` reuses its whole build.
demo: ## build Dragnet and run a guided hunt on a sample of this machine's files
	@tools/setup.sh build
	@echo "building Dragnet; the first build takes 12 to 40 minutes on 2 cores"
	@$(CARGO) build --locked --package dragnet
	@"$(CARGO_TARGET_DIR)/debug/dragnet" up --demo

cluster: setup build ## start a local Kubernetes cluster that runs the tour; needs root
	@e2e/cluster/play.sh "$(BIN)"

test: ## run unit and integration tests; needs no root, Go, Java or Kubernetes
	@tools/setup.sh test
	@$(CARGO) --locked xtask verify --suite test

check: ## check formatting, lints, docs, licences, the CRDs and protobuf compatibility
	@tools/setup.sh check
	@$(CARGO) --locked xtask verify --suite check

docs: ## build the manual as a site with navigation and search, in target/site
	@tools/setup.sh docs
	@tools/site/build.sh

e2e: setup ## test with Kubernetes, a browser, third-party clients and earlier releases, and fuzz; needs root
	@$(CARGO) --locked xtask verify --suite e2e

faults: setup ## test crashes, partitions and restarts, simulated and on Kubernetes; needs root
	@$(CARGO) --locked xtask verify --suite faults

servers: ## test with real storage servers (Azurite, Ceph, Garage, MinIO, SeaweedFS, versitygw), Keycloak and ClamAV's clients
	@tools/setup.sh servers
	@$(CARGO) --locked xtask test dragnet real_servers:: --ignored

# The second half of .ci/run. DEADLINE is in seconds since the Unix epoch. Optional steps install their own tools.
after-test:
	@tools/setup.sh check
	@$(CARGO) --locked xtask verify --suite check --suite e2e --suite faults $(if $(DEADLINE),--deadline $(DEADLINE))

# Only `bench kv` needs Valkey, so tools/setup.sh, which CI runs, does not install it. Only the server is linked,
# because the environment also has programs named redis-server, redis-cli and openssl.
bench: TOOLS = $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/dragnet/tools
bench: VALKEY = valkey-server=9.1.0
bench: setup build ## benchmark against yara, Redis, Valkey and PostgreSQL; RULES=DIR runs only the scans, with those rules
ifdef RULES
	@"$(BIN)/bench" scan --rules "$(RULES)"
	@"$(BIN)/bench" bucket --rules "$(RULES)"
else
	@prefix="$(TOOLS)/conda/valkey"; grep -qsxF '$(VALKEY)' "$$prefix/installed" || { \
		rm -rf "$$prefix" && \
		micromamba create --quiet --yes --prefix "$$prefix" --override-channels --channel conda-forge '$(VALKEY)' && \
		ln -sf "$$prefix/bin/valkey-server" "$(TOOLS)/" && echo '$(VALKEY)' >"$$prefix/installed"; \
	} || echo "failed to install $(VALKEY); continuing without it"
	@"$(BIN)/bench" scan
	@"$(BIN)/bench" findings
	@"$(BIN)/bench" losses
	@"$(BIN)/bench" catalog
	@"$(BIN)/bench" lookup
	@"$(BIN)/bench" report
	@"$(BIN)/bench" query
	@"$(BIN)/bench" hash-hunt
	@"$(BIN)/bench" dataset-hunt --skip rescan
	@"$(BIN)/bench" alerts
	@"$(BIN)/bench" listing
	@"$(BIN)/bench" events
	@"$(BIN)/bench" idle
	@"$(BIN)/bench" verdicts
	@"$(BIN)/bench" compaction
	@"$(BIN)/bench" index
	@"$(BIN)/bench" bucket
	@"$(BIN)/bench" scale
	@"$(BIN)/bench" kv
	@"$(BIN)/bench" scheduler
	@"$(BIN)/bench" sweep
	@"$(BIN)/bench" cells
	@"$(BIN)/bench" operator
endif

setup: ## install all build and test dependencies on Debian, or list the missing ones
	@tools/setup.sh

build: ## build the programs, optimized
	@tools/setup.sh build
	@$(BUILD) --release --workspace --bins

arm64: PROFILE ?= release
arm64: ## cross-build dragnet and the operator for arm64, and test the scanning crates under QEMU; PROFILE=dev is quicker
	@tools/setup.sh arm64
	@tools/arm64.sh $(CARGO) build --locked --profile $(PROFILE) --package dragnet --package operator
	@tools/arm64.sh $(CARGO) test --locked --profile $(PROFILE) --tests --package engine --package hashing --package prefilter

dist: ## build a .deb and a .tar.gz, with link-time optimization, in target/dist
	@tools/setup.sh package
	@$(BUILD) --profile dist --package dragnet
	@tools/libyara.sh tools/package.sh dist "$(CARGO_TARGET_DIR)/dist/dragnet" target/dist
	@tools/libyara-warning.sh $@ "$(CARGO_TARGET_DIR)/dist/dragnet"

image: DOCKER ?= docker
image: IMAGE ?= dragnet
image: ## build the container image, tagged IMAGE (default: dragnet); DOCKER=podman uses Podman
ifdef LIBYARA
	@install -D -m 0644 "$(LIBYARA)" target/libyara-source
endif
	@$(DOCKER) build --file Containerfile --tag "$(IMAGE)" --build-arg REVISION="$$(git rev-parse --short=12 HEAD)" \
		$(if $(LIBYARA),--build-arg LIBYARA=target/libyara-source) .
	@tools/libyara-warning.sh $@ $(DOCKER) run --rm --pull=never --network=none "$(IMAGE)" /dragnet

install: ## install dragnet in PREFIX (default: ~/.local)
	@tools/package.sh check "$(PREFIX)"
	@tools/setup.sh build
	@$(BUILD) --release --package dragnet
	@tools/libyara.sh tools/package.sh install "$(BIN)/dragnet" "$(PREFIX)"
	@tools/libyara-warning.sh $@ "$(BIN)/dragnet"

uninstall: ## remove what `make install` wrote to PREFIX, and keep the data
	@tools/package.sh uninstall "$(PREFIX)"

xtask: ## run `cargo xtask ARGS` in the build directory of make, as in ARGS='test web login'
	@tools/setup.sh build
	@$(CARGO) --locked xtask $(ARGS)

env: ## print the environment variables with which cargo shares the build of make
	@tools/with-sources.sh true
	@printf "export %s='%s'\\n" CARGO_TARGET_DIR '$(CARGO_TARGET_DIR)' \
		$(if $(CARGO_BUILD_JOBS),CARGO_BUILD_JOBS '$(CARGO_BUILD_JOBS)') \
		$(if $(ROCKSDB_LIB_DIR),ROCKSDB_LIB_DIR '$(ROCKSDB_LIB_DIR)' ROCKSDB_STATIC '$(ROCKSDB_STATIC)')
