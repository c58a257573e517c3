// Package artifacts groups the controller's side of building and storing artifacts.
//
//   - builds queues builds, and records their results.
//   - registries copies content between registries, and retention deletes what nothing refers to.
package artifacts
