// Package command defines the protocol for one-off commands from the controller to a host: the command kinds,
// the request ([Order]) and the response ([Answer]).
//
// An order is signed with the declaration key and is valid for one node and epoch, until a deadline. A host
// refuses any other order with a reason code. Output longer than [MaxOutput] is truncated from the front, and
// the response is flagged.
package command

// MaxOutput is the maximum output in one response, in bytes. It is well below the broker's message size
// limit.
const MaxOutput = 512 << 10

// MaxBundle is the maximum size of a support bundle, in bytes.
const MaxBundle = 4 << 20
