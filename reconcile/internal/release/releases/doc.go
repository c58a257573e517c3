// Package releases is the extension that deploys one module at a time, and divides a push into such releases.
//
// A release has three stages. Drafting selects the parts that it may send to each node, its targets. When its turn comes,
// [plan.Release] compares them with what the nodes were sent, and lists the steps. Each step then copies one module or its
// grants from a target, and waits for the node's report.
//
// A release that is requested during a restore or move waits for it, and is then drafted again; see package moduledata.
//
// A step is recorded in the transaction that sends its declaration or starts its job, so a controller that takes
// over neither loses nor repeats it. Every such transaction first takes [inventory.LockAssignments], as a push does.
//
// docs/guides/deploy.md describes the behaviour that operators see.
//
// # The path of a push
//
//  1. Compose. After a build or another change, package desired stores each affected node's wanted parts.
//  2. Plan. [service.planPush] selects the nodes, and a [plan.Chooser] leaves out the parts that are held back.
//     [service.previewReleases] previews steps 3 and 4. The client gets a hash for each node.
//  3. Start. [service.pushPlans] checks the hashes, [plan.DividePush] drafts one release for each changed module, and
//     [pushRunner.startWave] stores them. If there is none, [service.sendAtOnce] sends the nodes.
//  4. List the steps. [pushRunner.run] is a pass, which calls [runner.advance] for each release. A small push has its first in step 3,
//     and [service.reconcile] runs the others through [service.update]. [planRelease] reads the facts for the planner, and
//     [runner.awaitScans] asks the nodes for data outside volumes.
//  5. Send. [runner.admitSteps] chooses the next batch, [runner.advanceStep] starts it, and [pushRunner.send] collects the steps by
//     node. [delivery.Delivery.Send] locks the node, replaces the parts, and signs and stores the result. [pass.store] saves the releases.
//  6. Check. The node's report reaches [wakeOnReport], and the next pass calls [runner.checkOutcome]. The release returns to step 5,
//     also to undo its changes after [runner.fail].
//  7. End. [runner.finish] ends a release, and [pushRunner.endWave] the wave or the push. Package delivery tells the client.
//
// A deploy has [service.preview] and [service.start] in place of steps 2 and 3, and [runner.runAlone] as its pass. It composes
// its nodes again, because it can choose another version than the wanted one.
//
// # Changing one module
//
//   - A step replaces only the parts of one module or its grants, under the node's lock, so
//     concurrent releases lose nothing. Recomposing the whole node from old inputs would need every old secret and
//     provider address.
//   - A grant changes with its consumer, although it is the provider's resource. Deploying postgres neither adds nor
//     revokes a login.
//   - Targets are composed at the request, and steps when the release gets its turn. A later build cannot slip into a
//     reviewed release, and a queued one starts from the result of its predecessor.
//   - Scaling and rollback compose an old version afresh. They reuse its manifest and settings, but its credentials may
//     have been revoked. A new replica gets a current login, and the shared secrets that were last pushed. While a
//     change of database is pending, scale, drain and heal add no replica, because writes would be split between two
//     databases.
//   - A plan runs in a transaction that is rolled back. Its hash covers the module's nodes, manifests, settings and
//     bindings.
//   - A batch never holds all the replicas that ran before. A rollback uses the same batches, and waits for at least one replica of each.
//
// # Proving a version
//
// A replica that was sent the version uses up its batch until it is ready now, and the release fails if it is failing (progress.go).
// The first one also soaks (soak.go). Each host compares the version with the previous one, and rolls back by itself; errors.go asks for
// that and reads the verdict. Nothing of this stops a rollback, restore or scale.
//
// A newer version ends a release that waits for a replica, and inherits the steps that would undo it (successor.go). The overruled
// version thus keeps serving until it is replaced, but is never the one that a failure or a rollback returns to.
//
// # Release jobs
//
// Jobs run when a replica gets a manifest that no node has, settings that no node has, or another database. They do not
// run for a rotated secret, an added replica or a rollback. The later waves of a push skip them, unless they switch
// databases. --retry runs them again if no node kept the version.
//
// A restore point precedes the jobs, or else the first replica with a new build. The plan omits a point that is known to be impossible,
// with a warning, unless it is required. A planned one is written or stops the release, except in a push of whole nodes.
//
// Such a release first waits until no backup locks its tables. A provider's deploy waits for its consumers' jobs; see obstacles.go.
//
// # Failures
//
// Each failure has a fixed result:
//
//   - A provider fails, or its node is lost. Its step is undone, because a refused grant would fail other modules'
//     releases too.
//   - A job fails, or its node is lost. No replica changes. A job that has started on a lost node is reported as
//     unknown.
//   - A replica fails. The changed replicas are restored. A node that is stuck does not delay the others.
//   - A replica's node was unreachable before its step. It gets the version last, and is not awaited.
//   - It falls silent afterwards. The changed replicas are restored, and the version waits for that node's report; see silence.go.
//   - It is forgotten or suspended. Its step is skipped.
//   - A removal or revocation fails. Nothing is undone: every remaining replica already has the new version.
//   - An ingress lacks the routes after five minutes. A deploy is undone. A scale, heal or rollback fails, but keeps
//     its replicas and removes none.
//   - The controller restarts. The release waits up to 35 seconds for nodes that look unreachable to report.
//   - Most nodes stop reporting. The step waits two more minutes, because the fault may be the broker's.
//   - The mesh is restored from a backup. Unfinished releases fail. Each node needs a push first, since it may run
//     something newer.
//
// An unreachable node finds its newest declaration when it returns. A step times out after 15 minutes plus the health
// windows of its module and providers. A module can have 20 unfinished releases. Its history keeps the last 100, and all of the last seven
// days.
//
// # Pushes
//
// A push is a row without a module, and one ordinary release for each changed module, called a part. Package plan finds their order. The
// response reserves a generation for each node, and watching that generation follows the push, so clients need not know about
// releases. A push that changes no module is sent at once.
//
// One transaction, a pass, advances all parts. They share one read of each node (nodeCache) and of the mesh, and the
// steps that start for one node share a declaration (sendQueue). A later wave gets its parts when it starts, so it blocks no other
// request until then. A module also counts as changed on a node to which an earlier release has yet to send another version.
//
// The parts that are planned together also share one command for each node, which finds data outside volumes (scanner).
//
// A failed version is held back when a push is planned or sent, and stays in the desired state. --retry thus needs no
// recomposition. A changed secret counts as a correction, except on a node whose replica was added, removed, stopped or
// started since the failure.
//
// siblings.go orders the parts:
//
//   - A consumer starts after its providers, and is held back if one fails. A provider loses no replica before its former consumers
//     have succeeded.
//   - Partners exchange a port, path or claim, and change each such node in one declaration. A provider whose address changes is the
//     partner of its consumers. Partners are rolled back together.
//   - Providers get their logins also on nodes that the push does not name. One is started there only for a release job.
//   - A node's own sections go first. The grants that no part has sent go last.
//   - A node whose host may lack its last declaration is sent whole, once all parts have done everything else. A part that has only
//     such nodes records their results, and undoes nothing.
//
// waves.go is the only engine for waves. A rollout is a detached push with a name; see rollout.go.
//
// A rollback waits 20 seconds for a node that never confirmed the new version, and then continues without it.
package releases
