package inspection

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// Timeout limits a builder's work on one job.
const Timeout = 5 * time.Minute

// AnswerType is the message type of an [Answer]. Its routing key is that of a build's progress, which reaches every controller.
const AnswerType = "inspection.answer"

// Job is the message to the builders. Requests and results have variables and credentials, so the broker sees only sealed ones.
type Job struct {
	ID string `json:"id"`
	// Tasks holds a [Task] by builder. It is sealed like a build's access data, with [Job.Subject] as the repository.
	Tasks map[string]schema.Sealed `json:"tasks"`
}

// Subject binds a sealed value to the job.
func (j Job) Subject() string { return "inspection " + j.ID }

// Task is one builder's copy of a job.
type Task struct {
	Request
	// StoredCredential is that of a watched repository, as a build would get it. [Request.Credential] takes precedence.
	StoredCredential *schema.Sealed    `json:"storedCredential,omitempty"`
	Servers          map[string]string `json:"servers,omitempty"` // see [schema.BuildAccess]
	AnswerKey        []byte            `json:"answerKey"`         // the public key to which the result is sealed
}

// Answer is a builder's response to a [Job].
type Answer struct {
	ID     string        `json:"id"`
	Result schema.Sealed `json:"result,omitzero"` // a [Result]
	Error  string        `json:"error,omitempty"` // why the builder could not open the job
	// Protocol is the builder's [schema.Protocol]. The controller discards an answer of another one.
	Protocol int `json:"protocol"`
}
