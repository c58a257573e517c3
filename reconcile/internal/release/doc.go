// Package release groups the controller's code that takes a built module to its nodes.
//
//   - desired composes the parts that each node should have.
//   - plan decides which of them a deploy or push sends, and in which steps. effects describes that to an operator.
//   - releases stores and advances deploys, pushes and rollouts, and rolls them back. Its doc.go follows a push.
//   - delivery stores the nodes' parts, and signs and publishes declarations. storedreport prepares a report for it.
//   - jobs runs a module's jobs, restorepoint asks for a copy of its data, and removal has the steps of its removal.
//   - releasetags notices a step down to a lower tag.
//   - window finishes the upgrade of the controller, after which it cannot be rolled back.
package release
