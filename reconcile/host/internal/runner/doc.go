// Package runner decides when the host works on each module.
//
// Every module has a runner, which takes one [Turn] at a time. In a turn the host applies the module's part of the declaration, or
// only observes the module. The runners of a node form a [Set], and none waits for another unless it needs something from it.
//
// # When a runner takes a turn
//
//	Renew    its part has changed; this interrupts the waits of a turn in progress
//	Request  the caller wants a new result for the same part
//	Notify   one of its containers has started or exited
//	Poll     periodically
//
// After Renew or Request a runner is pending, until a turn that began later has ended. The node has an outcome when no runner is
// pending. A runner whose turn failed applies again after an exponential backoff. Until then it only observes, because each failed
// start causes an event, which would otherwise cause the next attempt.
//
// # Locks
//
// A turn that applies holds the module's lock, and so does a command that restarts or pauses the module or swaps its data
// ([Set.Lock]). Nothing holds two of them.
//
// # Waiting for another module
//
// A turn announces each [Stage] that it reaches, and the resources that are ready. Another turn can wait for either ([Turn.Await]).
// A turn releases its ports before it waits for any, so two modules can swap them. A wait for a stage that would close a cycle ends
// at once.
//
// Every wait has a description, which the host reports once the wait has lasted ([Set.Waits]).
//
// # Limits
//
// [Slots] bounds the heavy engine calls of all runners, first come, first served.
package runner
