// Package toolchain runs the compile jobs planned by package compile. A job runs directly on the machine
// ([Host]), in containers of a toolchain image ([Container]), or in BuildKit ([Sandbox]).
//
// Host and Container run the same commands, so they produce identical output for the same toolchain version.
// Neither gives the project's code network access.
//
// Host and Container share their caches between all repositories, so one project must not be able to corrupt
// them. The build tools verify cached content by hash. Container also makes the caches read-only to the
// project's code. Host runs that code with the builder's permissions, and therefore only if [Host.Trusted] is
// set.
//
// Only Sandbox receives build secrets. It is also the only one that lets code from the project or its
// dependencies use the network.
package toolchain
