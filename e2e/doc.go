// Package e2e tests a complete mesh through its command line. The installer creates one mesh on this machine,
// with a builder, registry, broker, database and host, and all tests share it. Tests of a single component
// are in that component's package.
package e2e
