package releases

import (
	"maps"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// parseVersions reads one word for each node, from n1. A word is a build, then perhaps a config's digit and a setting, as in
// "a", "a2" and "a2x". A node with "-" has no replica.
func parseVersions(text string) parts.Versions {
	all := parts.Versions{}
	for i, word := range strings.Fields(text) {
		if word == "-" {
			continue
		}
		version := parts.Version{Manifest: word[:1]}
		if len(word) > 1 {
			version.Config.Own = int(word[1] - '0')
		}
		if len(word) > 2 {
			version.Settings = map[string]string{"role": word[2:]}
		}
		all["n"+string(rune('1'+i))] = version
	}
	return all
}

func TestUndoReturnsEveryReplicaThatHasTheChange(t *testing.T) {
	for _, c := range []struct {
		name   string
		states []string // oldest first; a rollback has led to one that starts with <
		want   string
	}{
		{"one release", []string{"a a", "b b", "c c"}, "b b"},
		{"waves", []string{"a a a", "b a a", "b b a", "b b b"}, "a a a"},
		{"from different builds", []string{"a a", "b a", "c a", "c c"}, "b a"},
		{"a restart in between", []string{"a a", "b a", "b a", "b b"}, "a a"},
		{"a change of config in between", []string{"a1 a1", "b1 a1", "b2 a2", "b2 b2"}, "a1 a2"},
		{"each replica has its own settings", []string{"a1x a1y", "b1x a1y", "b1x b1y"}, "a1x a1y"},
		{"a replica was added with the build", []string{"- a", "b a", "b b"}, "- a"},
		{"a replica was rolled back to the build", []string{"c a", "<b a", "b b"}, "- a"},
		{"no release gave it the build", []string{"b a", "b b"}, "- a"},
		{"a replica has another build", []string{"a a", "c a", "c b"}, "c a"},
		{"both replicas advance", []string{"a a", "b a", "c b"}, "b a"},
		{"config in waves", []string{"a1x a1y", "a2x a1y", "a2x a2y"}, "a1x a1y"},
		{"settings in waves", []string{"a1x a1x", "a1y a1x", "a1y a1y"}, "a1x a1x"},
		{"a setting that came with a build", []string{"a1x a1x", "b1y b1x", "b1y b1y"}, "b1y b1x"},
		{"a new replica has another build", []string{"- a", "b a"}, "- a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var changes []pastChange
			for i := len(c.states) - 1; i > 0; i-- {
				after, isRollback := strings.CutPrefix(c.states[i], "<")
				change := pastChange{Kind: api.ReleaseDeploy}
				change.Before = parseVersions(strings.TrimPrefix(c.states[i-1], "<"))
				change.After = parseVersions(after)
				if isRollback {
					change.Kind = api.ReleaseRollback
				}
				changes = append(changes, change)
			}
			got := changes[0].undo(changes[1:])
			if !maps.EqualFunc(got, parseVersions(c.want), func(a, b parts.Version) bool { return a.Key() == b.Key() }) {
				t.Errorf("versions = %v, want %s", got, c.want)
			}
		})
	}
}
