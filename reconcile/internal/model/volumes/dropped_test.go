package volumes

import (
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/schema"
)

func TestDroppedFindsDataThatNoContainerSees(t *testing.T) {
	const project = "/var/lib/mesh/m/project"
	var (
		volume    = schema.Mount{Volume: "pages", Target: "/data"}
		directory = schema.Mount{Source: project + "/data", Target: "/data"}
		file      = schema.Mount{Source: project + "-files/db/app.db", Target: "/data"}
		onNode    = schema.Mount{Source: "/srv", Target: "/data"}
		none      = schema.Mount{Source: "/etc/hosts", Target: "/hosts", ReadOnly: true}
	)
	version := func(m schema.Mount) Version {
		return Version{Manifest: schema.Manifest{Module: "m", Resources: []schema.Resource{{ID: "web", Type: schema.TypeContainer, Mounts: []schema.Mount{m}}}}}
	}
	for name, tt := range map[string]struct {
		before, after schema.Mount
		want          string
	}{
		"removed volume":        {volume, none, "pages web:kept:/data"},
		"removed directory":     {directory, none, "./data web:kept:/data"},
		"removed file":          {file, none, file.Source + " "},
		"removed node's path":   {onNode, none, ""},
		"volume to node's path": {volume, onNode, "pages "},
		"node's path to volume": {onNode, volume, "/srv "},
		"replaced":              {directory, volume, ""},
		"also a kept path":      {schema.Mount{Volume: "kept", Target: "/data"}, none, ""},
		"disposable":            {schema.Mount{Volume: "pages", Target: "/data", Disposable: true}, none, ""},
	} {
		t.Run(name, func(t *testing.T) {
			directories := []string{directory.Source, project + "-files/db"}
			reported := []schema.Volume{{Module: "m", Name: "pages"}, {Module: "m", Name: "kept", OtherNames: &[]string{"web:kept:/data"}}}
			existing := projectdir.WithVolumes("m", reported, directories)
			var got string
			for _, d := range Dropped(version(tt.before), version(tt.after), existing, directories) {
				got += d.Volume + " " + d.Kept
			}
			if got != tt.want {
				t.Errorf("dropped = %q, want %q", got, tt.want)
			}
		})
	}
}
