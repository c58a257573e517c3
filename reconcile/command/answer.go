package command

import "encoding/json"

// Topic is the last segment of the routing key for command responses: report.<node>.command.
const Topic = "command"

// Command states. Held, pending, sent and accepted are intermediate; the rest are final.
const (
	StateHeld      = "held"      // part of a multi-node batch that another operator has not approved yet
	StatePending   = "pending"   // stored but not yet sent
	StateSent      = "sent"      // sent through the broker to a connected host, but not yet accepted
	StateAccepted  = "accepted"  // received by the host and saved to its disk
	StateSucceeded = "succeeded" // completed without error
	StateFailed    = "failed"    // failed or refused; see the reason code
	StateExpired   = "expired"   // not accepted before its deadline; it will never start
	StateTimedOut  = "timed-out" // accepted by the host, but no result arrived within [Kind.Timeout]
	StateCancelled = "cancelled" // cancelled by the requester
)

// Reason codes for a failed command; see docs/reference/reasons.md.
const (
	Failed         = "Failed"
	Malformed      = "Malformed"
	WrongSignature = "WrongSignature"
	OtherNode      = "OtherNode"
	OtherRole      = "OtherRole"
	OldEpoch       = "OldEpoch"
	Expired        = "Expired"
	UnknownKind    = "UnknownKind"
	Interrupted    = "Interrupted"
	TimedOut       = "TimedOut"
	NotRunning     = "NotRunning"
	Refused        = "Refused"

	ControllerUnreachable = "ControllerUnreachable"
)

// Answer is a host's response to a command. The host sends one on accepting the command and another with the
// result.
type Answer struct {
	ID      string          `json:"id"`
	State   string          `json:"state"` // accepted, succeeded or failed
	Reason  string          `json:"reason,omitempty"`
	Message string          `json:"message,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"` // format depends on the command kind
}
