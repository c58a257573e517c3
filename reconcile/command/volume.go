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

// NameVolume makes a name lead to an existing volume, or to a new, empty one.
var NameVolume = Kind{Name: "volume.name", Lane: LaneProvision, Attested: true, RetrySafe: true, Timeout: 15 * time.Minute, Payload: NameVolumeIn{}}

// NameVolumeIn is the payload of [NameVolume].
type NameVolumeIn struct {
	Module   string `json:"module"`
	Name     string `json:"name"`
	Existing string `json:"existing,omitempty"` // a present name of the volume; empty to create one
}

// RemoveProject deletes the [ProjectDirectories] of a module. The host refuses while it has the module.
var RemoveProject = Kind{
	Name: "module.remove-project", Lane: LaneProvision, Attested: true, Destructive: true, RetrySafe: true, Timeout: 15 * time.Minute, Payload: ModuleIn{},
}

// ProjectDirectories returns the directories in which Mesh keeps the writable mounts of a Compose project.
func ProjectDirectories(module string) []string {
	return []string{"/var/lib/mesh/" + module + "/project", "/var/lib/mesh/" + module + "/project-files"}
}
