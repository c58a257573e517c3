package command

import "time"

// RemoveVolume deletes a volume with its data. The host refuses while a container uses the volume.
var RemoveVolume = Kind{Name: "volume.remove", Lane: LaneProvision, Attested: true, Destructive: true, Timeout: 15 * time.Minute, Payload: RemoveVolumeIn{}}

// RemoveVolumeIn identifies the volume to delete, by the module and volume names that appear in the host's
// report.
type RemoveVolumeIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`
}
