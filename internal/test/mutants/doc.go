// Package mutants shows that the tests of `make test` notice the removal of each check that protects data. `make test-mutants`
// compiles each removal with go's -overlay, which leaves the checkout alone, and expects the named test to fail.
package mutants
