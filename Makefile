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

.PHONY: help
help: ## List the targets
	@sed -nE 's/^([a-z-]+).*: .*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 18

.PHONY: build
build: ## Build the programs into bin/
	@scripts/machine go
	@echo "compiling the programs into $(BIN)/, which takes a few minutes the first time"
	@. scripts/goenv; exec $(GOBUILD) -o $(BIN)/ $(addprefix ./cmd/,$(PROGRAMS))

.PHONY: packages
packages: ## Build a release into dist/ (TARGETS="linux/amd64 darwin/arm64" selects platforms)
	@scripts/machine debian go
	@scripts/deps packages
	@scripts/packages $(NFPM) $(VERSION) $(or $(DIST),dist) $(TARGETS)

.PHONY: run
run: ## Install a trial mesh here, release two commits, update an application, and take a bad commit back
	@scripts/run 2>&1 | scripts/progress

.PHONY: carried
carried: build ## Build dist/mesh, the installer for air-gapped machines
	@scripts/machine debian
	@scripts/deps
	@$(GOENV) $(GOBUILD) -o $(BIN)/ ./cmd/mesh-carried
	@scripts/carried dist/mesh $(BIN) $(or $(LANGUAGES),go)

.PHONY: test
test: ## Run the tests that need no server, and the main loop on PostgreSQL and RabbitMQ
	@scripts/machine debian go
	@scripts/deps trial --no-engine
	@TIER=quick scripts/test

.PHONY: test-all
test-all: ## Run every test but the long ones (TIER=changed: those that your changes can affect; TIER=rest: those that `make test` left)
	@scripts/machine debian go
	@scripts/deps test
	@TIER=$(or $(TIER),standard) scripts/test $(if $(filter changed,$(TIER)),-failfast)

.PHONY: check-release
check-release: ## Run every stage that this commit has not passed yet (STAGES='lab cli' or BUDGET=20m selects some)
	@scripts/machine debian
	@$(GOENV) go build -ldflags='-s -w' -o .cache/testrun ./internal/test/testrun
	@exec .cache/testrun check -stages '$(STAGES)' -budget '$(BUDGET)' -results '$(RESULTS)'

# The manual of release 0.6 shows these presets of test-long.
PRESETS := test-ha test-machines test-packages test-platforms
test-ha: GROUP = $(if $(filter Database%,$(ONLY)),ha-database,$(if $(ONLY),ha,ha ha-database))
test-ha: TESTFLAGS = -v $(if $(ONLY),-run '^TestHA$(ONLY)')
test-machines: GROUP = machines
test-machines: TESTFLAGS = -run 'Test.*$(ONLY)'
test-packages: GROUP = packages
test-platforms: GROUP = windows arm64 platforms systemd

.PHONY: test-long $(PRESETS)
test-long $(PRESETS): ## Run the long tests (GROUP='lab cli' selects groups; test-ha, test-machines, test-packages and test-platforms preset it)
	@TIER=long GROUP='$(GROUP)' TEST_LOG=.cache/$@.json scripts/test $(TESTFLAGS)

.PHONY: soak
soak: ## Run the stress tests at full size, an hour for each loop (SOAK=3h for longer, ONLY=name for one)
	@scripts/machine debian go
	@scripts/deps
	@MESH_SOAK=$(or $(SOAK),1h) scripts/test -timeout 24h -v -run 'Soak.*$(ONLY)'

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

.PHONY: clean
clean: ## Uninstall the mesh of `make run` and remove build output
	@scripts/clean
