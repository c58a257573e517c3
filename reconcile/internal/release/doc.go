// Package release groups the controller's code that takes a built module to its nodes. It has no code of its own.
//
//   - operations runs deploys, launches, removals, drains and restarts, with removal's steps.
//   - releases changes one module's replicas in steps, and rolls them back. Its doc.go follows a push.
//   - replicas has a row for each module that was pushed to a node.
//   - window finishes the upgrade of the controller, after which it cannot be rolled back.
//   - queue orders a module's changes, splice copies a module between declarations, and jobs runs its jobs.
//   - environments and isolation handle staging and previews, and refplan predicts what a merge would do.
package release
