package builder

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestUpstreamImageWithDataIsUpdatedOnRequestByDefault(t *testing.T) {
	upstream := schema.Artifact{Kind: schema.KindUpstream, Reference: "postgres:17"}
	automatic := upstream
	automatic.Update = schema.UpdateAutomatic
	writable := []schema.Mount{{Volume: "data", Target: "/data"}}
	for name, c := range map[string]struct {
		artifact         schema.Artifact
		mounts           []schema.Mount
		hasVolumes, want bool
	}{
		"writable mount":  {artifact: upstream, mounts: writable, want: true},
		"VOLUME":          {artifact: upstream, hasVolumes: true, want: true},
		"no data":         {artifact: upstream},
		"automatic":       {artifact: automatic, mounts: writable},
		"base image":      {artifact: schema.Artifact{Kind: schema.KindImage}, mounts: writable},
		"shipped by Mesh": {artifact: schema.Artifact{Kind: schema.KindUpstream, Reference: "local.mesh/postgres:installed"}, mounts: writable},
	} {
		t.Run(name, func(t *testing.T) {
			m := &schema.Module{Artifacts: map[string]schema.Artifact{"db": c.artifact}, Resources: []schema.Resource{{Artifact: "db", Mounts: c.mounts}}}
			if got := isUpdatedOnRequest(m, "db", c.hasVolumes); got != c.want {
				t.Errorf("isUpdatedOnRequest = %t, want %t", got, c.want)
			}
		})
	}
}

func TestUpstreamBaseFollowsItsTagByDefault(t *testing.T) {
	m := &schema.Module{Artifacts: map[string]schema.Artifact{"base": {Kind: schema.KindUpstream, Reference: "debian:13"}}}
	if isUpdatedOnRequest(m, "base", true) {
		t.Error("isUpdatedOnRequest = true for an image that no container runs, want false")
	}
}
