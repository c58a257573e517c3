// Package plan decides what a deploy or a push does. It takes plain values and does no I/O, so each rule is a table test.
//
// [Release] is the planner. From a module's [Target] on each node, it lists the steps, and the reasons why they cannot start.
// [Targets] selects those targets from what the nodes should have: for a deploy, drafts with the requested version, and for a push,
// the nodes' wanted parts.
//
// A push takes two more decisions first. A [Chooser] leaves out the parts that are held back or not selected, and [DividePush] orders
// the releases of the remaining modules among each other.
package plan
