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
// See docs/design/installer.md.
package genesis
