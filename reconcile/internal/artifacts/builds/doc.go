// Package builds is the controller extension that queues builds and records their results.
//
// Each request is a database row that stays pending until it has a result. The build.publish reconciler
// publishes the job to the builders' queue. The database is the source of truth, so build.sweep republishes
// pending jobs if the queue loses them.
//
// A result is recorded once per correlation ID, whether or not the requester is still waiting. It is accepted
// only from a builder's broker account and only for a requested build. A job that keeps crashing builders is
// dead-lettered and recorded as failed.
//
// A new manifest of the watched ref becomes the module's current manifest, and the declarations of the module's nodes
// are recomposed. Nothing is pushed. That of another ref is a candidate: it is stored, and changes nothing.
//
// A deploy's build becomes current at once, because the plan and the remedies of a refusal work on the current manifest.
// If the deploy is cancelled, or its operator loses access, [Withdraw] restores the previous manifest, and the build
// becomes a candidate.
//
// Progress messages arrive on this process's reply queue and are buffered in memory only. Anything that must
// persist is part of the result.
//
// # Superseding and cancelling
//
// A different request for the same source replaces a queued build; an identical one joins it. A running build is
// superseded only when a later one succeeds, or frequent commits would starve the module.
//
// A builder's account can read only the build queue, so the controller cannot send it a message. Instead, the builder
// publishes a mandatory message to build.progress.<id>.cancelled once a second. The controller cancels by binding the
// queue builds.cancelled to that key: a returned message means continue, and a routed one means stop. The binding
// survives restarts, and an outage cancels nothing. A queued build is recorded as cancelled at once, and a running
// one within a minute; later results are ignored.
//
// # Bases
//
// A job waits for the builds of the modules whose images its last build used. Only a builder reads a Dockerfile, so the
// controller learns of a new base from the result. If the build ran too early, its job is sent again under the same ID.
// A request for the modules that are behind includes their users, so its response lists every build that a client must await.
//
// # Promotions
//
// A promotion is a deploy's job whose builder reads an environment's commit as production's module, and copies that environment's
// artifacts. Its manifest becomes current like any other. Until the watched ref changes the module, the promoted commit takes the place
// of that ref: the module is not behind for its source, recipe or images, and a build that names no commit builds the promoted one.
//
// # Moved tags
//
// A module is behind when a tag that its build used resolves to another digest. The manifest records base and upstream
// images. Toolchain images come with the result instead, because the installer and the builders must produce the same
// manifest from different copies of one compiler. A poll only stores digests: it starts no build.
//
// # Builders of another release
//
// A job has the controller's protocol number, and a builder of another one refuses it before it clones anything. The controller
// sends the job again while a builder announces its protocol in the name of its broker connection, and otherwise fails the build.
// Jobs for Mesh's own programs have no number, so that any builder can build an upgrade. A queue for each protocol would need
// new permissions for every account, and would strand its jobs in an upgrade or a rollback.
//
// # Credentials
//
// Git credentials are sealed to the catalogue. The controller needs registry logins for its upstream check, so it
// encrypts them, and build secrets, under its own key and seals them to the builders with each job. A new builder or
// a restore then needs no resealing.
//
// # Platforms
//
// The controller puts the platforms in the job, so the builder's own never decides. In a mesh of one platform the job
// has no targets, and jobs and manifests are those of earlier releases.
//
//   - Only assigned platforms are required. Otherwise one arm64 node would break every Dockerfile in a mesh without
//     an emulator.
//   - Platforms are not part of the recipe, which would make every module behind. A module is behind if it lacks an
//     assigned platform that its last successful build did not require. This ends the cycle for a platform that a
//     base image rules out.
//   - Builders decline jobs, because only a builder knows whether a Dockerfile runs foreign code and whether its
//     kernel can. The controller records the builder in the job and sends it again, until every connected builder has
//     declined. A listed builder declines without cloning, and the job then waits two seconds. Queues by platform
//     would need new broker permissions, and that knowledge in advance.
//   - Composition selects a bundle's variant, because an archive has no index, and because an index's digest changes
//     with each added platform.
//
// Two more rules choose the platforms:
//
//   - A module without nodes keeps its platform. A new one gets that of the oldest node whose platform has a builder.
//   - A platform that an upstream image or an artifact's platforms lacks is left out with a warning. So is one for
//     which a Go bundle does not compile, unless one of the module's nodes has it.
package builds
