package command

import (
	"slices"
	"time"
)

// Logs is the host command that reads container and service logs.
var Logs = Kind{Name: "resource.logs", Lane: LaneBulk, RetrySafe: true, AnyProtocol: true, Timeout: time.Minute, Payload: LogsIn{}}

// LogsIn selects the logs to read.
type LogsIn struct {
	Resources []string  `json:"resources"`        // IDs of the form "<module>/<id>"
	Tail      int       `json:"tail"`             // maximum lines per resource; 0 means as many as fit in one response
	Since     time.Time `json:"since,omitzero"`   // omit older lines
	Cursors   Cursors   `json:"cursors,omitzero"` // positions to resume from, overriding Tail and Since
	Wait      int       `json:"wait,omitempty"`   // seconds to wait for new lines
	// Previous selects the run before the current one, and excludes Cursors and Wait.
	Previous bool `json:"previous,omitempty"`

	Grep    string      `json:"grep,omitempty"`    // a regular expression that each line must match after redaction
	Until   time.Time   `json:"until,omitzero"`    // omit newer lines
	Archive *LogArchive `json:"archive,omitempty"` // include removed containers
}

// LogArchive selects a module's stored logs, including those of resources that it no longer declares.
type LogArchive struct {
	Module   string       `json:"module"`
	Resource string       `json:"resource,omitempty"` // an ID within the module; empty selects all
	Epoch    int64        `json:"epoch"`              // of the generations in Releases
	Releases []LogRelease `json:"releases,omitempty"` // oldest first
	// MayBeEmpty is set if another node has the resource, so that its absence is no error.
	MayBeEmpty bool `json:"mayBeEmpty,omitempty"`
}

// LogRelease is the generation with which a release reached a node.
type LogRelease struct {
	Generation int64 `json:"generation"`
	Version    int64 `json:"version"`
}

// ReleaseOf returns the version of the last release up to a declaration, or 0 if that is unknown.
func (a LogArchive) ReleaseOf(epoch, generation int64) int64 {
	for _, release := range slices.Backward(a.Releases) {
		if epoch == a.Epoch && release.Generation <= generation {
			return release.Version
		}
	}
	return 0
}

// Cursors maps a resource ID to a read position in its log.
type Cursors map[string]string

// LogsOut holds the logs, in the requested order.
type LogsOut struct {
	Resources []Log `json:"resources"`
	Archived  bool  `json:"archived,omitempty"` // the logs include removed containers
}

// Log is the log of one resource.
type Log struct {
	Resource string `json:"resource"`
	Text     string `json:"text"`             // log text, never split in the middle of a line
	Cut      bool   `json:"cut,omitempty"`    // earlier lines were dropped to fit [MaxOutput]
	Cursor   string `json:"cursor,omitempty"` // position for the next request
	Note     string `json:"note,omitempty"`   // why the log is empty or incomplete
	// Times holds the time of each line of Text in Unix nanoseconds, or 0 if it is unknown. Older hosts omit it.
	// It is a pointer so that Log stays comparable; read it with [Log.LineTimes].
	Times *[]int64 `json:"times,omitempty"`
	// Releases holds the version of the release that created each line's container, or 0. It requires [LogsIn.Archive].
	Releases *[]int64 `json:"releases,omitempty"`
}

// LineTimes returns the content of [Log.Times], or nil.
func (l Log) LineTimes() []int64 {
	if l.Times == nil {
		return nil
	}
	return *l.Times
}
