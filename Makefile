.PHONY: test test-unit proof deps lint fmt vulncheck ci versions dist

test: deps ## test the packages, every store on a real server, the command and Python
	@.ci/test product

test-unit: ## test the packages that need only Go
	@.ci/test unit

FOR ?= 10m
SHARD ?= 1/1
proof: ## run the long tests, the mutants, and random searches for FOR: make proof FOR=30m SHARD=2/4
	@.ci/deps all
	@go run ./verify/cmd/proof -for $(FOR) -shard $(SHARD)

deps: ## install what make test needs
	@.ci/deps

lint: ## run static analysis
	@.ci/lint
	@.ci/python lint

fmt:
	gofmt -w .
	.ci/python fmt

vulncheck: ## report known vulnerabilities in the published modules; it queries vuln.go.dev
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $$(go list work | grep -vE '/(bench|examples|verify|internal/testing)(/|$$)|^example')

ci: ## run all required checks
	@.ci/run

versions: ## pin sibling modules to HEAD; see .ci/versions
	@.ci/versions

dist: ## build archives, packages and wheels for all platforms in dist/
	@.ci/dist
