package volumes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// parseVersion reads containers of the form "ID IMAGE MOUNT...". A mount is VOLUME=/PATH, or /PATH for an image's VOLUME.
// "?" means that the image's volumes are unknown.
func parseVersion(text string) Version {
	v := Version{Images: map[string]schema.ImageFacts{}}
	for container := range strings.SplitSeq(text, ",") {
		words := strings.Fields(container)
		r := schema.Resource{ID: words[0], Type: schema.TypeContainer, Image: "registry.mesh/modules/m/" + words[0] + "@" + words[1]}
		var facts schema.ImageFacts
		for _, word := range words[2:] {
			if name, target, named := strings.Cut(word, "="); named {
				r.Mounts = append(r.Mounts, schema.Mount{Volume: name, Target: target, Disposable: name == "cache"})
			} else {
				facts.Volumes = append(facts.Volumes, word)
			}
		}
		if v.Manifest.Resources = append(v.Manifest.Resources, r); !strings.Contains(container, "?") {
			v.Images[r.ID] = facts
		}
	}
	return v
}

func TestReplacedPairsOldAndNewVolumes(t *testing.T) {
	for name, tt := range map[string]struct{ before, after, existing, want string }{
		"renamed volume":                   {"web a pages=/data", "web b content=/data", "pages", "pages content true;"},
		"renamed in two services":          {"a a x=/x, b b x=/y", "a a z=/x, b b z=/y", "x", "x z true;"},
		"renamed in one of two":            {"a a x=/x, b b x=/y", "a a z=/x, b b x=/y", "x", "x z true;"},
		"two renamed and reordered":        {"a a x=/x y=/y", "a a q=/y p=/x", "x y", "x p true;y q true;"},
		"moved VOLUME":                     {"db 17 /pg/data", "db 18 /pg", "db:/pg/data", "db:/pg/data db:/pg true;"},
		"renamed service":                  {"db 17 /pg", "sql 17 /pg", "db:/pg", "db:/pg sql:/pg true;"},
		"renamed service and moved VOLUME": {"db 17 /pg/data", "sql 18 /pg", "db:/pg/data", "db:/pg/data sql:/pg true;"},
		"mount added over a VOLUME":        {"db 17 /pg", "db 17 /pg data=/pg", "db:/pg", "db:/pg data true;"},
		"mount removed from a VOLUME":      {"db 17 /pg data=/pg", "db 17 /pg", "data", "data db:/pg true;"},
		"older builder, moved VOLUME":      {"db 17 ?", "db 18 /pg", "db:/pg/data", "db:/pg/data db:/pg true;"},
		"older builder, renamed service":   {"db 17 ?", "sql 17 ?", "db:/pg", "db:/pg sql:/pg true;"},
		"older builder, new image":         {"db 17 ?", "db 18 ?", "db:/pg", ""},
		"created on purpose":               {"web a x=/data", "web a y=/data", "x y", "x y false;"},
		"renamed on the node":              {"web a x=/data", "web a y=/data", "x+y", ""},
		"rollback across a rename":         {"db 18 /pg", "db 17 /pg/data", "db:/pg+db:/pg/data", ""},
		"renamed service keeps its mount":  {"db 17 /pg data=/pg", "sql 17 /pg data=/pg", "data", ""},
		"added volume":                     {"web a x=/x", "web a x=/x y=/x/y", "x", ""},
		"unrelated service replaced":       {"redis r /data", "db 17 /pg", "redis:/data", ""},
		"disposable":                       {"web a cache=/c", "web a other=/c", "cache", ""},
		"never created":                    {"web a x=/data", "web a y=/data", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var existing []schema.Volume
			for volume := range strings.FieldsSeq(tt.existing) {
				names := strings.Split(volume, "+")
				existing = append(existing, schema.Volume{Name: names[0], OtherNames: new(names[1:])})
			}
			var got string
			for _, r := range Replaced(parseVersion(tt.before), parseVersion(tt.after), existing) {
				got += fmt.Sprintf("%s %s %v;", r.Old.Volume, r.New.Volume, r.Empty)
			}
			if got != tt.want {
				t.Errorf("replacements = %q, want %q", got, tt.want)
			}
		})
	}
}

func TestReusedFindsAnotherNameOfARenamedVolume(t *testing.T) {
	for name, tt := range map[string]struct{ before, after, current, earlier, want string }{
		"service with the old name":  {"legacy 17 /pg", "legacy 17 /pg, db 18 /pg", "legacy:/pg", "db:/pg", "db:/pg"},
		"volume with the old name":   {"a a z=/x", "a a z=/x x=/y", "z", "x", "x"},
		"shared under one name":      {"a a z=/x", "a a z=/x, b b z=/y", "z", "x", ""},
		"renamed in one of two":      {"a a x=/x, b b x=/y", "a a z=/x, b b x=/y", "x", "z", ""},
		"rollback to an older build": {"db 18 /pg", "db 17 ?", "db:/pg", "db:/pg/data", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, _, _ := Reused(parseVersion(tt.before), parseVersion(tt.after), []schema.Volume{{Name: tt.current, OtherNames: &[]string{tt.earlier}}})
			if got.Volume != tt.want {
				t.Errorf("reused name = %q, want %q", got.Volume, tt.want)
			}
		})
	}
}
