// Package command defines the protocol for one-off commands from the controller to a host: the command kinds,
// the request ([Order]) and the response ([Answer]).
//
// An order is signed with the key that signs declarations, and is valid for one node and epoch, until a
// deadline. A host refuses an invalid order with a reason code. Only the last [MaxOutput] bytes of output are
// kept, and the response says whether any were dropped.
package command

// MaxOutput is the maximum output in one response, in bytes. It is well below the broker's message size
// limit.
const MaxOutput = 512 << 10

// MaxBundle is the maximum size of a support bundle, in bytes.
const MaxBundle = 4 << 20
