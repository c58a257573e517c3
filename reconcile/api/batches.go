package api

import "time"

// Batch is a group of high-impact commands for several nodes, which wait until other operators approve them.
type Batch struct {
	ID        string      `json:"id"`
	Tenant    string      `json:"tenant,omitempty"`
	Scope     []BatchLeaf `json:"scope"`  // the commands that the batch may send
	Reason    string      `json:"reason"` // as given by the requester
	By        string      `json:"by"`
	State     string      `json:"state"`
	Required  int         `json:"required"`  // number of approvals needed; the requester cannot approve
	Approvals []string    `json:"approvals"` // operators who approved
	Created   time.Time   `json:"created"`
	NotAfter  time.Time   `json:"notAfter"` // when the batch expires
}

// The states of a [Batch].
const (
	BatchPending   = "pending"
	BatchApproved  = "approved"
	BatchExpired   = "expired"
	BatchCancelled = "cancelled"
)

// BatchLeaf is one command that a batch is allowed to send.
type BatchLeaf struct {
	Subject string `json:"subject"` // the target node
	Kind    string `json:"kind"`    // kind of command
}

// BatchOut describes a new batch of node commands.
type BatchOut struct {
	BatchID  string `json:"batchId"`  // ID of the batch
	Held     bool   `json:"held"`     // the batch is waiting for approval
	Required int    `json:"required"` // number of approvals needed
	Size     int    `json:"size"`     // maximum number of commands
}

// BatchRef names a batch by its id.
type BatchRef struct {
	ID string `json:"id"` // ID of the batch
}

// BatchListOut lists batches, newest first.
type BatchListOut struct {
	Batches []Batch `json:"batches"`
}
