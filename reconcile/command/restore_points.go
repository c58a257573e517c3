package command

import "time"

// ErasePoint deletes a restore point from a node, and interrupts a command that is writing it.
var ErasePoint = Kind{Name: "backup.erase", Lane: LaneProvision, RetrySafe: true, Attested: true, Timeout: time.Hour, Payload: ErasePointIn{}}

// ErasePointIn is the payload of [ErasePoint].
type ErasePointIn struct {
	Module string `json:"module"`
	Point  string `json:"point"`
}
