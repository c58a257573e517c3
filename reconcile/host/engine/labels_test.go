package engine

import "testing"

func TestCarriesMatchesMeshKeyAndNode(t *testing.T) {
	t.Parallel()
	ownerLabels := map[string]string{LabelMesh: "home", LabelNode: "n1", LabelKey: "a"}
	for _, c := range []struct {
		name   string
		labels map[string]string
		want   bool
	}{
		{"all labels match", map[string]string{LabelMesh: "home", LabelNode: "n1", LabelKey: "a", LabelID: "x"}, true},
		{"older host without key label", map[string]string{LabelMesh: "home", LabelNode: "n1"}, true},
		{"same mesh name, different key", map[string]string{LabelMesh: "home", LabelNode: "n1", LabelKey: "b"}, false},
		{"different node", map[string]string{LabelMesh: "home", LabelNode: "n2", LabelKey: "a"}, false},
		{"no labels", nil, false},
	} {
		if got := (Container{Labels: c.labels}).Carries(ownerLabels); got != c.want {
			t.Errorf("%s: Carries = %t, want %t", c.name, got, c.want)
		}
	}
}
