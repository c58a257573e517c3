// Package release groups the controller's code that takes a built module to its nodes.
//
//   - delivery composes, signs and publishes declarations. replicas and storedreport compare them with what runs.
//   - releases changes one module's replicas in steps, and rolls them back. Its doc.go follows a push, which rollout names.
//   - jobs runs a module's jobs, restorepoint asks for a copy of its data, and removal has the steps of its removal.
//   - releasetags notices a step down to a lower tag.
//   - window finishes the upgrade of the controller, after which it cannot be rolled back.
package release
