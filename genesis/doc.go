// Package genesis installs, restores and uninstalls a mesh. It takes a bare machine to a running
// mesh that has built its own controller, catalogue and builder.
//
// [Installer.Install] runs a list of idempotent phases and records each in a journal. An installer
// that is killed at any point can be run again, and produces the same result.
//
//	preflight   check the machine for problems that would fail a later phase
//	keys        create the CA, the signing keys and the operator's credential
//	registry    start a temporary bootstrap registry
//	carry       import base and toolchain images, so that no upstream registry is needed
//	source      create the repository that Mesh's own modules are built from
//	init build  build those modules with an in-process builder, without a broker
//	foundation  start the registry, PostgreSQL and the broker under the host's supervision
//	database    create the database and its roles
//	hand-over   store the node, operator, manifests and assignments in the database,
//	            apply the first declaration and wait for the controller
//	watch       wait for the catalogue to read the source repository
//	builder     issue a builder account, then assign and push the builder
//	proof       verify that every component's image is in the mesh's own registry
//
// The foundation is the registry, PostgreSQL and the broker. A container foundation runs them as
// ordinary modules. A process foundation runs them from the machine's packages, under one directory
// and on unprivileged ports; they then have no images to verify, and the proof phase reports that.
//
// [Restorer.Restore] runs the same phases, but loads the keys, the built modules and the database
// from a backup.
//
// This package holds the options and connects the phases. The packages under internal do the work, and
// none of them depends on [Installer].
//
// # Resuming and uninstalling
//
//   - Each phase is journalled before it starts and when it ends. Tests kill the installer in every phase that
//     [Phases] lists.
//   - The next run stops leftover processes. Every child inherits an open marker file, which identifies it later;
//     detached servers close it. A separate process group would not receive Ctrl-C, and a parent-death signal does
//     not reach grandchildren.
//   - Files and the database cluster are created under a temporary name and renamed. A lock excludes a second
//     installer.
//   - Preflight reports all problems at once. Only certain failures are errors; the rest are warnings.
//   - Uninstalling needs none of the installed programs, which may be incomplete. If the engine is unreachable, it
//     keeps the host's configuration so that a later run can finish. --keep-data keeps the keys too, since the data
//     is useless without them.
//
// # Bootstrapping
//
//   - The registry starts first, on the directory that the permanent registry will use, so the initial builds need no
//     copying.
//   - A container foundation consists of modules from the start. The installer composes the first declaration with
//     package reconcile/compose, so the controller's first push finds nothing to change. Replacing temporary
//     containers would stop the database during the handover.
//   - An air-gapped mesh serves its own Go module proxy, a directory that `make carried` fills. Vendoring would add
//     100 MB for builds to read.
//   - The same checkout gives the same source commit, so air-gapped and online installations build the same
//     manifests. Package internal/source assembles that commit.
//
// # The Debian package
//
//   - The package mesh-genesis is a carried directory in /usr/lib/mesh. It ships source and no prebuilt control
//     plane, so the first controller is built like every later one. The installer copies what a mesh needs, so
//     removing the package stops nothing.
//   - Its images come from unpacked Debian packages and Go's official release, which scripts/sysroot downloads.
//     Nothing unpacked is run, so one machine builds both architectures without emulation, and the build machine's
//     own CAs stay out of a release.
//   - A package does not imply --offline. On a connected machine, postgres:15 must mean the public image.
package genesis
