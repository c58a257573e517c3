// Package inspect reads a project as a build would, to propose a module for it. It connects the detection in internal/project to
// the builder, for mesh-builder and the CLI. Plugins have no use for it.
//
// # A stranger's project
//
// A builder's files include its key, and the checkouts of other repositories. Unless [Inspector.Local] is set:
//
//   - No option names a file: a directory and a file:// URL are refused.
//   - The project is copied to a temporary directory without its symbolic links, and that directory is marked as the root of a
//     repository, so that "inputs" cannot lead above it. A Compose file's env_file, include and extends see only that copy.
//   - Submodules and Git LFS objects come only from the repository's own server, or a public address that a build may reach.
//   - git does not fetch, so the machine's credentials are not used. The download and the copy are limited.
//
// The CLI asks for the size and network limits of a build instead, so that it can launch every repository that builds.
//
// The controller checks that the operator may add repositories, which lets them have any URL fetched.
package inspect
