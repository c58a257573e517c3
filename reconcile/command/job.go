package command

import (
	"encoding/json"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// StartJob and StopJob succeed as soon as the host has stored the request. The host then reports on the run
// with [JobStatus] messages. It starts each run at most once, however often it receives the command.
var (
	StartJob = Kind{
		Name: "job.start", Lane: LaneControl, RetrySafe: true, Attested: true, AnyProtocol: true, Timeout: JobStartTimeout, Payload: StartJobIn{},
	}
	StopJob = Kind{
		Name: "job.stop", Lane: LaneControl, RetrySafe: true, Attested: true, AnyProtocol: true, Timeout: JobStartTimeout, Payload: StopJobIn{},
	}
)

const (
	// JobTopic is the last segment of the routing key of a [JobStatus]: report.<node>.job.
	JobTopic = "job"
	// JobStartTimeout is how long a node may take to receive a run, pull its image and start it.
	JobStartTimeout = 15 * time.Minute
	// MaxJobLog is the number of bytes that are kept from the end of a run's output.
	MaxJobLog = 256 << 10
)

// StartJobIn holds everything that a run needs, because a release job runs before its module is on the node.
type StartJobIn struct {
	Run string          `json:"run"`
	Job schema.Resource `json:"job"`
	// StartBy is the time after which the host reports a failure instead of starting the run.
	StartBy time.Time `json:"startBy"`
	// Paths holds the module's files, archives and directories, which the job may mount.
	Paths []schema.Resource `json:"paths,omitempty"`
	// Registry is a [schema.ArtifactStore], for a host whose declaration has none.
	Registry json.RawMessage `json:"registry,omitempty"`
}

// StopJobIn identifies the run to cancel.
type StopJobIn struct {
	Run string `json:"run"`
}

// JobStatus is a host's report on a run, signed with [Attest]. Each one replaces the previous one.
type JobStatus struct {
	Run      string `json:"run"`
	State    string `json:"state"` // a state of api.JobRun
	ExitCode *int   `json:"exitCode,omitempty"`
	Message  string `json:"message,omitempty"`
	// DownloadFailed is set if the run has not started, because its image could not be pulled.
	DownloadFailed bool `json:"downloadFailed,omitempty"`
	// Started and Ended are the container's times, by the node's clock.
	Started time.Time `json:"started,omitzero"`
	Ended   time.Time `json:"ended,omitzero"`
	Log     string    `json:"log,omitempty"`     // the end of the output, with secrets redacted
	Dropped int64     `json:"dropped,omitempty"` // bytes of output before Log
}
