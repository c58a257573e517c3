// Package command defines the protocol for one-off commands from the controller to a host: the command kinds,
// the request ([Order]) and the response ([Answer]).
//
// Requests are signed with the same key as declarations. Each has a deadline and is valid only for one node
// and one epoch. (The epoch increases with each restore from backup.) A host refuses an invalid request with
// a reason code.
//
// A response holds the last [MaxOutput] bytes of output, and indicates whether the output was truncated.
package command

// MaxOutput is the maximum output in one response, in bytes. It is well below the broker's message size
// limit.
const MaxOutput = 512 << 10

// MaxBundle is the maximum size of a support bundle, in bytes.
const MaxBundle = 4 << 20
