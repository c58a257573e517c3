package registry

import "time"

// CollectPath is the garbage collection endpoint. Only the embedded registry has it.
const CollectPath = "/mesh/v1/collect"

// MinGrace is the minimum time that unreferenced blobs are retained. It is needed because a publisher uploads
// blobs before the manifest that references them.
const MinGrace = time.Hour

// Collected is the amount that a garbage collection freed, or would free in a dry run.
type Collected struct {
	Blobs int   `json:"blobs"` // number of blobs removed
	Bytes int64 `json:"bytes"` // total size of the removed blobs
	Young int   `json:"young"` // unreferenced blobs still within the grace period
}

// Collection is the status of one garbage collection run.
type Collection struct {
	ID      int64 `json:"id"`
	Running bool  `json:"running"`
	Collected
	Error string `json:"error,omitempty"`
}
