// Package genesis installs, restores and uninstalls a mesh. It takes a bare machine to a running
// mesh that can rebuild its own controller, catalogue and builder.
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
// Without a container engine, the control plane runs as services; see package internal/noengine. A later installation with an
// engine moves it into containers. `make run` takes both steps, so that it shows the loop before it compiles BuildKit.
//
// [Restorer.Restore] runs the same phases, but loads the keys, the built modules and the database
// from a backup. It builds the control plane again if that is of another release, so no earlier controller ever runs on
// this release's tables. From a backup target, it also loads all images and hosted repositories, and then watches the
// controller recover the modules; see package reconcile/internal/data/appbackup/recovery.
//
// This package holds the options and connects the phases. The packages under internal do the work, and
// none of them depends on [Installer]. Package internal/installation has the state that all commands share, and
// packages internal/repair, internal/restore and internal/upgrade implement those commands. A restore or an upgrade
// receives the installation phases that it repeats as functions.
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
//   - The package mesh-genesis is a carried directory in /usr/lib/mesh. It ships source and the programs compiled
//     from it, so the init build compiles nothing; see package internal/prebuilt. The installer copies what a mesh needs, so
//     removing the package stops nothing.
//   - Its images come from unpacked Debian packages and Go's official release, which scripts/sysroot downloads.
//     Nothing unpacked is run, so one machine builds both architectures without emulation, and the build machine's
//     own CAs stay out of a release.
//   - Go, its modules and the optional images are in the package mesh-genesis-complete. Without it, the mesh downloads them
//     by digest on first use; see packages internal/split and registry. An uploaded release has no URL, so it adds
//     mesh-genesis-databases, and its builders use the public image of the same Go.
//   - A package does not imply --offline. On a connected machine, postgres:15 must mean the public image.
//
// # Upgrading
//
// Mesh builds and pushes its own components like any other module; docs/operations/upgrade.md has the procedure.
// Package reconcile/host/succession explains how the host is replaced.
//
// mesh-genesis upgrade --apply runs the same mesh commands as an operator would, so there is one implementation of
// builds and pushes, and any step can be repeated by hand. It stores no state: a step that is done finds nothing to
// change.
//
// A module whose programs are in the package is built by the installer instead, as in an installation, and recorded in the
// database. The running builder cannot do that: it is of the earlier release.
//
// It deploys one module at a time, so pending changes to other modules stay pending.
//
// # Replacing the controller
//
// The push is stored and sent before the controller stops. The host then replaces or rolls back the container without
// controller or broker.
//
//   - The health check is /readyz, which passes only when migrations are done, extensions and queue consumers have
//     started, and the database is reachable.
//   - The configuration is a command-line argument, so a changed setting recreates the container, and a rollback
//     restores a configuration that the old version understands.
//   - A stopping controller ends long polls at once and finishes mutations.
//
// # Replacing the servers
//
// The old container stops before the new one starts, so two servers never share a data directory. Images are pulled
// first, which lets the registry deliver its own successor. Clients reconnect automatically. A new major version of
// PostgreSQL cannot read the old data, exits, and is rolled back.
package genesis
