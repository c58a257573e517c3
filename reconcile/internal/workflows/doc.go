// Package workflows groups the requests that take several steps, in several of the groups below.
//
//   - operations runs deploys, launches, removals, drains and restarts.
//   - environments deploys new commits to staging and previews, and refplan predicts what a merge would do.
//   - state exports and applies mesh.json.
//   - keychange replaces a mesh's keys, departure ends what an operator leaves behind, and grantreview describes a grant's effects.
package workflows
