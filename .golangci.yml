version: "2"
run:
  timeout: 20m
  build-tags: [compat]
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
        - G101 # names of secrets and accounts, no secret among them
        - G110 # what is unpacked is our own toolchain's and our own engine's output
        - G117 # a credential's document is made to be sealed; nothing logs it
        - G122 # walks over directories only we can write to
        - G305 # names of a tar's entries are a lookup table there, no path
        - G404 # jitter needs no secret randomness
        - G504 # the test's git server; Go has the fix since 1.6.3
        - G104 # errcheck has it
        - G115 # conversions of sizes that the documents' caps bound
        - G204 # programs we start are named by us, never by a document
        - G301 # directories of a declaration have the mode it says
        - G302 # so do files
        - G304 # paths come from flags and verified declarations, that is the job
        - G306 # the mode is the document's too
        - G703 # the same paths, followed further
        - G704 # addresses come from configuration, fetching from them is the job
        - G705 # answers are JSON with nosniff, never a page
    gocritic:
      disabled-checks:
        - ifElseChain # a chain of conditions reads as well as a switch without a tag
        - exitAfterDefer # test mains end their servers before they exit
  exclusions:
    # Unchecked Close, Flush, Remove and Fprint: of what was only read, or of clean-up whose
    # failure changes nothing. Files we write are closed with errors.Join.
    presets: [std-error-handling]
    rules:
      # Listeners and supervised processes end when told to, not with the context of a call.
      - text: "net.Listen must not be called|os/exec.Command must not be called"
        linters: [noctx]
      - path: _test\.go
        linters: [gosec, noctx, errcheck, bodyclose]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
