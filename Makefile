# `make run` and `make test` install what they need on a fresh Debian machine.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

export CGO_ENABLED ?= 0
BIN      := bin
PROGRAMS := mesh mesh-controller mesh-catalogue mesh-builder mesh-host mesh-registry mesh-ingress mesh-genesis mesh-lab
VERSION  := $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
GOENV    := scripts/machine go; . scripts/goenv;
GOBUILD  := go build -ldflags '-s -w -X main.version=$(VERSION)'
GOLANGCI := v2.16.0
NFPM     := v2.49.1
CONCURRENT := ./internal/bus ./internal/network/ingress/... ./internal/protocol/stream ./internal/work ./reconcile/extension \
	./reconcile/internal/machines/dispatch ./reconcile/internal/machines/streams ./reconcile/host/commands ./reconcile/host/services \
	./reconcile/host/internal/runner

.PHONY: help
help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 18

.PHONY: deps
deps: ## Install missing Debian packages (requires root)
	@scripts/machine debian go
	@scripts/deps

.PHONY: deps-test
deps-test: ## Install only what `make test` needs
	@scripts/machine debian go
	@scripts/deps test

.PHONY: deps-run
deps-run: ## Install only what a mesh and `make run` need
	@scripts/deps run

.PHONY: build
build: ## Build the programs into bin/
	@scripts/machine go
	@echo "compiling the programs into $(BIN)/, which takes a few minutes the first time"
	@. scripts/goenv; exec $(GOBUILD) -o $(BIN)/ $(addprefix ./cmd/,$(PROGRAMS))

# Only this machine's platform shares compiled packages with the other targets. The rest compile faster without optimisation.
.PHONY: cross-compile
cross-compile: ## Check that the CLI compiles for every platform of a release
	@$(GOENV) while read -r target; do echo "compiling the CLI for $$target"; \
		fast=; [ $$target = "$$(go env GOHOSTOS)/$$(go env GOHOSTARCH)" ] || fast='-gcflags=all=-dwarf=false -N -l'; \
		GOOS=$${target%/*} GOARCH=$${target#*/} $(GOBUILD) $${fast:+"$$fast"} -o /dev/null ./cmd/mesh; done <packages/targets

.PHONY: packages
packages: ## Build a release into dist/ (TARGETS="linux/amd64 darwin/arm64" selects platforms)
	@scripts/machine debian go
	@scripts/deps packages
	@scripts/packages $(NFPM) $(VERSION) $(or $(DIST),dist) $(TARGETS)

.PHONY: run
run: ## Install a trial mesh here, release two commits, update an application, and take a bad commit back
	@scripts/run 2>&1 | scripts/progress

.PHONY: carried
carried: deps build ## Build dist/mesh, the installer for air-gapped machines
	@$(GOENV) $(GOBUILD) -o $(BIN)/ ./cmd/mesh-carried
	@scripts/carried dist/mesh $(BIN) $(or $(LANGUAGES),go)

.PHONY: test
test: deps-test ## Run the unit and integration tests, and those on one installed mesh
	@TIER=standard scripts/test

.PHONY: test-changed
test-changed: deps-test ## Run the part of `make test` that your changes can affect, until a test fails (BASE=main)
	@TIER=changed scripts/test -failfast

.PHONY: check-release
check-release: ## Run every stage that this commit has not passed yet (STAGES='lab cli' or BUDGET=20m selects some)
	@scripts/machine debian
	@$(GOENV) go build -ldflags='-s -w' -o .cache/testrun ./internal/test/testrun
	@exec .cache/testrun check -stages '$(STAGES)' -budget '$(BUDGET)' -results '$(RESULTS)'

# $(call stages,NAMES) runs stages of internal/test/testrun/stages.go in this checkout, and records no result.
stages = TIER=long GROUP='$(1)' TEST_LOG=.cache/$@.json scripts/test

.PHONY: test-long
test-long: ## Run the tests that `make test` leaves out (GROUP=lab selects stages)
	@$(if $(filter auto,$(GROUP)),$(MAKE) check-release STAGES=auto,$(call stages,$(GROUP)))

.PHONY: test-short
test-short: ## Run the unit tests, which need no server or engine
	@TIER=unit scripts/test

.PHONY: test-integration
test-integration: deps-test ## Run the part of `make test` that installs no mesh
	@TIER=integration scripts/test

.PHONY: test-e2e
test-e2e: deps-test ## Run the part of `make test` that installs a mesh
	@TIER=e2e scripts/test

.PHONY: test-api
test-api: ## Check the migrations and module.json files of each release, and the commands and example plugin of 0.6
	@$(call stages,api)

.PHONY: test-compat
test-compat: ## Run test-api's checks, and upgrade a mesh of the previous release
	@$(call stages,api previous)

.PHONY: test-ha
test-ha: ## Power off each machine of a replicated control plane during builds and deploys, and a database's leader (ONLY=Database)
	@$(call stages,$(if $(filter Database%,$(ONLY)),ha-database,$(if $(ONLY),ha,ha ha-database))) -v $(if $(ONLY),-run '^TestHA$(ONLY)')

.PHONY: test-packages
test-packages: ## Install and upgrade a mesh from the packages, on lab machines
	@$(call stages,packages)

.PHONY: test-platforms
test-platforms: ## Test on Debian 13, under systemd in QEMU, an arm64 build under emulation, and the Windows CLI under Wine
	@$(call stages,windows arm64 platforms systemd)

.PHONY: test-machines
test-machines: ## Test cloud-init joins, virtual machines and network installation with QEMU guests (ONLY=name selects tests)
	@$(call stages,machines) -run 'Test.*$(ONLY)'

.PHONY: test-mutants
test-mutants: ## Remove each listed safety check in turn, and require a test to fail
	@$(call stages,mutants) -v

.PHONY: race
race: deps ## Run all tests under the race detector, including the programs that they start
	@TEST_LOG=.cache/race.json scripts/test -race -timeout 3h

.PHONY: race-short
race-short: deps-test ## Run the tests of the most concurrent packages under the race detector
	@PACKAGES='$(CONCURRENT)' TIER=integration TEST_LOG=.cache/race-short.json scripts/test -race

.PHONY: soak
soak: deps ## Run the stress tests at full size, an hour for each loop (SOAK=3h for longer, ONLY=name for one)
	@MESH_SOAK=$(or $(SOAK),1h) scripts/test -timeout 24h -v -run 'Soak.*$(ONLY)'

.PHONY: fuzz
fuzz: ## Run each fuzz target for a minute
	@scripts/fuzz 60s

.PHONY: lint
lint: ## Check formatting and types, and run the linters
	@scripts/machine linux go
	@scripts/deps lint
	@scripts/lint $(GOLANGCI)

.PHONY: bench
bench: ## Run the benchmarks (ONLY=queue selects by directory)
	@scripts/deps bench
	@scripts/bench

.PHONY: generate
generate: ## Regenerate the JSON Schemas, the reference pages, the systemd unit and the example plugin's go.mod
	@go -C examples/plugin-widgets mod tidy
	@$(GOENV) go test -vet=off ./schema ./internal/test/manual ./internal/reasons ./reconcile ./reconcile/host/systemd \
		./controller $(addprefix ./cmd/,$(PROGRAMS)) \
		-run '^Test(Manual|ParseErrorsMatchGoldenFiles|JSONSchemasAreUpToDate|PackagedUnitIsUpToDate|ReasonsPage|(Event|Field|Method|Metric|Settings)Reference)$$' -update

.PHONY: verify
verify: lint test ## Lint and test

.PHONY: clean
clean: ## Uninstall the mesh of `make run` and remove build output
	@scripts/clean
