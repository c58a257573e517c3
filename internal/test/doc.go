// Package test groups the code that only tests use. It has no code of its own.
//
//   - testenv provides real servers, and testrun runs the tiers and the stages of make check-release.
//   - membroker is the broker of most controller tests.
//   - guards checks the whole repository: imports, table ownership, documentation and scripts.
//   - mutants removes each safety check in turn, and requires a test to fail.
package test
