package command

import "time"

// TunnelSSH has a host connect to a controller and run an SSH server on the stream. Its grant names no resource.
var TunnelSSH = Kind{Name: "tunnel.ssh", Lane: LaneStream, Attested: true, Timeout: time.Minute, Payload: TunnelIn{}}

// JobDeadline replaces the timeout of a sandbox's run. It fails if the run has ended.
var JobDeadline = Kind{
	Name: "job.deadline", Lane: LaneControl, RetrySafe: true, Attested: true, AnyProtocol: true, Timeout: time.Minute, Payload: JobDeadlineIn{},
}

// JobDeadlineIn specifies when the host stops a run.
type JobDeadlineIn struct {
	Run      string    `json:"run"`
	Deadline time.Time `json:"deadline"`
	Revision int       `json:"revision"` // the highest wins, because commands can overtake each other
}
