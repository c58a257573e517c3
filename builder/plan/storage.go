package plan

import (
	"path"
	"slices"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
)

// Storage describes the paths and the user that a Dockerfile's last stage sets. It omits those of its base image.
type Storage struct {
	Volumes      []string
	Destinations []string // of COPY and ADD, as absolute paths
	WorkingDir   string
	User         string
}

// Storage returns where the image keeps its files.
func (d *Dockerfile) Storage() Storage { return d.target.storage }

// record adds an instruction's effect. It skips paths that use a variable of the base image.
func (s *Storage) record(command instructions.Command, expand instructions.SingleWordExpander) {
	add := func(paths []string, word string) []string {
		name, err := expand(word)
		if err != nil {
			return paths
		}
		if !path.IsAbs(name) {
			name = path.Join("/", s.WorkingDir, name)
		}
		return append(slices.Clip(paths), path.Clean(name)) // the stage shares the array with its parent
	}
	switch c := command.(type) {
	case *instructions.VolumeCommand:
		for _, volume := range c.Volumes {
			s.Volumes = add(s.Volumes, volume)
		}
	case *instructions.CopyCommand:
		s.Destinations = add(s.Destinations, c.DestPath)
	case *instructions.AddCommand:
		s.Destinations = add(s.Destinations, c.DestPath)
	case *instructions.WorkdirCommand:
		s.WorkingDir = append(add(nil, c.Path), "")[0]
	case *instructions.UserCommand:
		s.User = c.User
	}
}
