// Package toolchain runs the compile jobs planned by package compile. A job runs directly on the machine
// ([Host]), in containers of a toolchain image ([Container]), or in BuildKit ([Sandbox]).
//
// Host and Container run the same commands, so they produce identical output for the same toolchain version: paths
// are trimmed and build IDs omitted. Neither gives the project's code network access.
//
// Host and Container share their caches between all repositories, so one project must not be able to corrupt
// them. The build tools verify cached content by hash. Container also makes the caches read-only to the
// project's code. Host runs that code with the builder's permissions, and therefore only if [Host.Trusted] is
// set.
//
// Only Sandbox receives build secrets, because a shared cache would expose private packages to other repositories. It
// is also the only one that lets code from the project or its dependencies use the network.
//
// # Choosing a runner
//
//   - [Sandbox] runs a generated Dockerfile, with the confined network and caches for each repository. It builds
//     everything but plain Go when the step network is on.
//   - [Container] builds plain Go, and locked projects when the network is off.
//   - [Host] serves installation and manual builds. Project code runs only in the latter.
//
// Host and Container exist because installation and upgrades compile Mesh before BuildKit runs. Go's caches start
// from the toolchain image, which contains the compiled standard library.
package toolchain
