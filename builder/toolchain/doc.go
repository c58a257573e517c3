// Package toolchain runs the jobs that package compile plans: on the machine ([Host]), in
// containers of a toolchain image ([Container]), or with BuildKit ([Sandbox]).
//
// Host and Container run the same commands, so one toolchain version produces the same bytes in
// both. Neither gives project code a network. Their caches are shared by all repositories; tools
// verify cached content by hash, and steps that run project code cannot write to a container's
// caches. On the machine, project code has the builder's permissions, so a Host runs it only if
// it is Trusted.
//
// Only the Sandbox runs project or dependency code with a network, or receives build secrets.
package toolchain
