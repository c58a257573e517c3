// Package toolchain runs the compile jobs planned by package compile. A job runs directly on the machine
// ([Host]), in containers of a toolchain image ([Container]), or in BuildKit ([Sandbox]).
//
// Host and Container run the same commands, so they produce identical output for the same toolchain version.
// Neither gives the project's code network access.
//
// Both share their caches between all repositories. To protect the caches, the build tools verify cached
// content by hash, and Container denies write access to steps that run the project's code. With Host, that
// code has the builder's permissions, so it runs only if [Host.Trusted] is set.
//
// Only Sandbox receives build secrets, or lets code from the project or its dependencies use the network.
package toolchain
