// Package release tests the output of `make packages` on lab machines. Its tests have the build tag "packages"; run
// them with `make test-packages`.
package release
