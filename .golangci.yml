version: "2"
run:
  timeout: 20m
  build-tags: [compat, ha, machines, mutants, packages, platforms]
linters:
  default: standard
  enable:
    - bodyclose
    - copyloopvar
    - durationcheck
    - errorlint
    - gocritic
    - gosec
    - makezero
    - misspell
    - nakedret
    - nilerr
    - noctx
    - predeclared
    - rowserrcheck
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    gosec:
      excludes:
        - G101 # matches the names of secrets and accounts
        - G110 # archives come from our toolchain and engine
        - G117 # credentials are marshalled only to be sealed
        - G122 # walks over directories only we can write to
        - G305 # tar entry names are used as map keys, not paths
        - G404 # jitter needs no secret randomness
        - G504 # the test's git server; Go has the fix since 1.6.3
        - G104 # covered by errcheck
        - G115 # document limits bound the converted sizes
        - G204 # programs we start are named by us, never by a document
        - G301 # the declaration specifies directory modes
        - G302 # and file modes
        - G304 # paths come from flags and verified declarations
        - G306 # as G302
        - G703 # as G304
        - G704 # addresses come from configuration
        - G705 # responses are JSON with nosniff, never a page
    gocritic:
      disabled-checks:
        - ifElseChain # a chain of conditions reads as well as a switch without a tag
        - exitAfterDefer # test mains stop their servers before they exit
  exclusions:
    # Unchecked Close, Flush, Remove and Fprint: on read-only handles, or in clean-up whose
    # failure is harmless. Files we write are closed with errors.Join.
    presets: [std-error-handling]
    rules:
      # Listeners and supervised processes are stopped explicitly and outlive the caller's context.
      - text: "net.Listen must not be called|os/exec.Command must not be called"
        linters: [noctx]
      # The recovery keys of earlier releases are X25519.
      - text: 'SA1019: filippo.io/age\.ParseX25519Recipient '
        linters: [staticcheck]
      - path: _test\.go
        linters: [gosec, noctx, errcheck, bodyclose]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
