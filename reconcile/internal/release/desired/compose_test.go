package desired

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

func TestMergedDeclarationJoinsFromItsParts(t *testing.T) {
	for name, c := range map[string]struct {
		sections extension.Section
		devices  []json.RawMessage
	}{
		"nothing added": {sections: extension.Merge()},
		"a section":     {sections: extension.Merge(extension.Section{Site: schema.SiteSection{CacheImages: []string{"alpine:3"}}})},
		"a device":      {sections: extension.Merge(), devices: []json.RawMessage{[]byte(`{"allocationId":"a"}`)}},
	} {
		out, err := compose.Compose(compose.Input{Node: "n1", Foundation: []schema.Resource{{ID: "foundation/data", Type: "directory", Path: "/data"}}})
		if err != nil {
			t.Fatal(err)
		}
		out.Declaration.Devices.Assignments = c.devices
		merged, err := mergeExtensionSections(out.Declaration, c.sections)
		if err != nil {
			t.Fatal(err)
		}
		split, err := parts.Split(merged, nil)
		if err != nil {
			t.Fatal(err)
		}
		if want, _ := schema.HashDeclaration(merged); split.Join().Hash != want {
			t.Errorf("%s: hash = %s, want %s", name, split.Join().Hash, want)
		}
	}
}
