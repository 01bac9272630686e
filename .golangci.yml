version: "2"

run:
  build-tags: [proof, native]

# Enable only linters that find bugs, and a limit on complexity. Style is left to gofmt and review.
linters:
  default: none
  enable:
    - bodyclose
    - durationcheck
    - errcheck
    - errorlint
    - fatcontext
    - gocognit
    - govet
    - ineffassign
    - makezero
    - nilerr
    - nilnesserr
    - rowserrcheck
    - sqlclosecheck
    - staticcheck
    - unconvert
    - unused
    - wastedassign
  settings:
    errcheck:
      # These errors cannot be handled usefully. os.File is not listed, because Close can report a
      # failed write.
      exclude-functions:
        - (io.Closer).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*net.conn).Close
        - (*crypto/tls.Conn).Close
        - golang.org/x/sys/unix.Close
        - os.Remove
        - os.RemoveAll
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    gocognit:
      min-complexity: 30
    staticcheck:
      checks: ["all", "-ST*", "-QF*"]
  exclusions:
    rules:
      - path: (_test\.go$|^(bench|examples|verify|internal/testing)/)
        linters: [gocognit]
      - path: _test\.go
        linters: [errcheck]
        source: \.Close\(\)
      # A deferred Close is used only after reading. Writers check Close explicitly.
      - linters: [errcheck]
        source: ^\s*defer \w+\.Close\(\)

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
