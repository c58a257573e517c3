package api

import "time"

// Batch is a group of high-impact commands for several nodes, which wait until other operators approve them.
// The Required field is the number of approvals needed; the requester cannot approve. State is pending,
// approved, expired or cancelled.
type Batch struct {
	ID        string      `json:"id"`
	Tenant    string      `json:"tenant,omitempty"`
	Scope     []BatchLeaf `json:"scope"`
	Reason    string      `json:"reason"`
	By        string      `json:"by"`
	State     string      `json:"state"`
	Required  int         `json:"required"`
	Approvals []string    `json:"approvals"` // operators who approved
	Created   time.Time   `json:"created"`
	NotAfter  time.Time   `json:"notAfter"`
}

// The states of a [Batch].
const (
	BatchPending   = "pending"
	BatchApproved  = "approved"
	BatchExpired   = "expired"
	BatchCancelled = "cancelled"
)

// BatchLeaf is one command that a batch is allowed to send. Subject is the target node, and Kind is the
// command kind.
type BatchLeaf struct {
	Subject string `json:"subject"`
	Kind    string `json:"kind"`
}

// BatchOut describes a new batch of node commands. Held is true if the batch is waiting for approval,
// Required is the number of approvals it needs, and Size is its maximum number of commands.
type BatchOut struct {
	BatchID  string `json:"batchId"`
	Held     bool   `json:"held"`
	Required int    `json:"required"`
	Size     int    `json:"size"`
}

// BatchRef names a batch by its id.
type BatchRef struct {
	ID string `json:"id"`
}

// BatchListOut lists batches, newest first.
type BatchListOut struct {
	Batches []Batch `json:"batches"`
}
