// Package operations is the extension that runs requests of several steps: deploy, deploy-all, launch, removal, drain and restart.
// Clients only start and watch them, so a lost client changes nothing, and every client gets the same rules.
//
// An operation is one row. Its [task] holds the request and the progress, and a reconciler advances it until it must wait.
//
//   - A step calls the API as the requester, so it is authorised and audited as if the client had made the call. A permission
//     that is revoked meanwhile fails the next step.
//   - A step runs once, although a controller may die at any point. A release is recorded in the transaction that starts it.
//     Other changes are idempotent, or carry an idempotency key.
//   - A write succeeds only at the revision that was read. A cancellation therefore also rolls back a step in progress.
//   - A waiting operation occupies no worker. A goroutine long-polls the build or release, and then wakes the operation. The
//     operation also runs every second, which covers a change of controller.
//   - Package queue decides whether an operation runs, waits or is overruled.
//   - A deploy can carry a change of config, domain or password. It is planned in a transaction that is rolled back, stored in
//     the one that starts the release, and undone in the one that fails the operation.
//   - A deploy-all takes one commit through builds, its mesh.json and a push. It calls the methods of those commands, and limits
//     them as their parent: see package parent.
//   - A restore of the mesh cancels the unfinished operations, so that an old removal cannot run again.
//
// The deletion of a tenant has a row of its own. It stops each of the tenant's modules with a release, and then starts a removal.
// It deletes only what was the tenant's alone both at the request and at that moment.
package operations
