// Package compat tests this checkout against the last release: its Go API, its stored data,
// and meshes that run both versions at once. The tests have the build tag "compat" and run
// with "make test-compat".
package compat
