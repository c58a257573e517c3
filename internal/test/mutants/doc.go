// Package mutants shows that the tests of `make test-all` notice the removal of each check that protects data.
// `make test-long GROUP=mutants` compiles each removal with go's -overlay, which leaves the checkout alone, and expects
// the named test to fail.
package mutants
