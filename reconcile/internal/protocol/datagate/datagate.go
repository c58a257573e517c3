// Package datagate defines how a host that has booted learns whether the data on its node is still current.
//
// The host asks in each report, and the controller answers with a command. Both use open-ended parts of the protocol: an older
// controller ignores the question, so the host's wait times out, and an older host never asks.
package datagate

import (
	"encoding/json"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// InventoryKey is the key of a [Status] in a report's inventory.
const InventoryKey = "data-gate"

// Status is the host's side of the exchange.
type Status struct {
	// Question is a random ID, set while the host waits. It keeps an answer from before the boot from counting.
	Question string `json:"question,omitempty"`
	// ServedUntil is the latest time, by the node's clock, at which it may have served data with an earlier declaration.
	ServedUntil time.Time `json:"servedUntil,omitzero"`
}

// StatusOf returns the status in a report. It is zero for an older host.
func StatusOf(report schema.Report) (status Status) {
	if json.Unmarshal(report.Inventory[InventoryKey], &status) != nil {
		return Status{}
	}
	return status
}

// Confirm delivers an [Answer].
var Confirm = command.Kind{
	Name: "data.confirm", Lane: command.LaneControl, RetrySafe: true, AnyProtocol: true, Timeout: time.Minute, Payload: Answer{},
}

// Answer is the controller's verdict on a node's data.
type Answer struct {
	Question string `json:"question"`
	// Superseded is set if data has moved off the node, and the host has not received the declaration that says so.
	Superseded bool `json:"superseded,omitempty"`
}
