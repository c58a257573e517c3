package command

import "time"

// Restart stops and starts containers and services, one after another.
var Restart = Kind{Name: "resource.restart", Lane: LaneControl, Timeout: 15 * time.Minute, Payload: RestartIn{}}

// RestartIn lists the resources to restart, as "<module>/<id>" in declaration order.
type RestartIn struct {
	Resources []string `json:"resources"`
}

// RestartOut holds the result for each resource. After a failure, the remaining resources are skipped.
type RestartOut struct {
	Resources []Restarted `json:"resources"`
}

// Restarted is the result for one resource. State is healthy (passed its health check), running (has no
// health check), failed or untouched (skipped).
type Restarted struct {
	Resource string `json:"resource"`
	State    string `json:"state"`
	Message  string `json:"message,omitempty"`
	Millis   int64  `json:"millis,omitempty"`
	// Output is the end of a failed resource's log. The API returns it only to callers that have mesh:resources:logs on the module.
	Output string `json:"output,omitempty"`
}

// Values of [Restarted.State], in addition to [StateFailed].
const (
	Healthy   = "healthy"
	Running   = "running"
	Untouched = "untouched"
)
