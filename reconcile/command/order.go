package command

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// Order is the signed message that delivers a command to a node.
type Order struct {
	Schema    int             `json:"schema"`
	ID        string          `json:"id"`
	Node      string          `json:"node"`
	Epoch     int64           `json:"epoch"`
	Kind      string          `json:"kind"`
	By        string          `json:"by"`      // requesting operator
	Expires   time.Time       `json:"expires"` // deadline for starting the command
	Payload   json.RawMessage `json:"payload"`
	Signature []byte          `json:"signature,omitempty"`
}

// Sign sets the order's Signature.
func (o *Order) Sign(key ed25519.PrivateKey) error {
	message, err := o.signingPayload()
	if err != nil {
		return err
	}
	o.Signature = ed25519.Sign(key, message)
	return nil
}

// signingPayload returns the bytes to sign. They start with a domain separation prefix, because the same key
// also signs declarations.
func (o *Order) signingPayload() ([]byte, error) {
	unsigned := *o
	unsigned.Signature = nil
	body, err := schema.Canonical(unsigned)
	if err != nil {
		return nil, fmt.Errorf("encode command %s: %w", o.ID, err)
	}
	return bytes.Join([][]byte{[]byte("mesh-command/1"), body}, []byte{0}), nil
}

// A Refusal is a command error with a reason code from docs/reference/reasons.md.
type Refusal struct{ Reason, Message string }

func (r *Refusal) Error() string { return r.Message }

// Refuse returns a [*Refusal] with a formatted message.
func Refuse(reason, format string, args ...any) error {
	return &Refusal{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// ReasonOf returns the reason code of the [*Refusal] in err's chain, or [Failed] if there is none.
func ReasonOf(err error) string {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal.Reason
	}
	return Failed
}

// Verifier authenticates the signed commands ([Order]) that a node receives.
type Verifier struct {
	Node  string
	Key   ed25519.PublicKey
	Epoch int64 // epoch of the newest declaration seen
}

// Verify strictly decodes an order and checks its signature, node and epoch, in that order. Use [Order.Due]
// to check expiry just before starting the command.
func (v Verifier) Verify(data []byte) (Order, error) {
	var o Order
	if err := Decode(data, &o); err != nil {
		return o, Refuse(Malformed, "malformed command: %v", err)
	}
	message, err := o.signingPayload()
	if err != nil {
		return o, Refuse(Malformed, "malformed command: %v", err)
	}
	switch {
	case len(v.Key) != ed25519.PublicKeySize || !ed25519.Verify(v.Key, message, o.Signature):
		return o, Refuse(WrongSignature, "the command is not signed by this mesh's declaration key")
	case o.Node != v.Node:
		return o, Refuse(OtherNode, "the command is for node %q, but this node is %q", o.Node, v.Node)
	case o.Schema > schema.Version:
		return o, Refuse(Malformed, "the command uses format version %d, but this host supports only version %d", o.Schema, schema.Version)
	case o.Epoch < v.Epoch:
		return o, Refuse(OldEpoch, "the command is from epoch %d, but this node is at epoch %d", o.Epoch, v.Epoch)
	}
	return o, nil
}

// Due checks that the command may still start. It returns an error if the order has expired.
func (o Order) Due(now time.Time) error {
	if now.After(o.Expires) {
		return Refuse(Expired, "the command expired at %s; this machine's clock reads %s",
			o.Expires.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}
