package command

import "time"

// Logs is the host command that reads container and service logs.
var Logs = Kind{Name: "resource.logs", Lane: LaneBulk, RetrySafe: true, Timeout: time.Minute, Payload: LogsIn{}}

// LogsIn selects the logs to read.
type LogsIn struct {
	Resources []string  `json:"resources"`        // IDs of the form "<module>/<id>"
	Tail      int       `json:"tail"`             // maximum lines per resource; 0 means as many as fit in one response
	Since     time.Time `json:"since,omitzero"`   // omit older lines
	Cursors   Cursors   `json:"cursors,omitzero"` // positions to resume from, overriding Tail and Since
	Wait      int       `json:"wait,omitempty"`   // seconds to wait for new lines
	// Previous selects the run before the current one, and excludes Cursors and Wait. A host that predates
	// this field fails the command with [Malformed].
	Previous bool `json:"previous,omitempty"`
}

// Cursors maps a resource ID to a read position in its log.
type Cursors map[string]string

// LogsOut holds the logs, in the requested order.
type LogsOut struct {
	Resources []Log `json:"resources"`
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
}

// LineTimes returns the content of [Log.Times], or nil.
func (l Log) LineTimes() []int64 {
	if l.Times == nil {
		return nil
	}
	return *l.Times
}
