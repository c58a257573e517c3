package extension

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func rawJSON(text string) json.RawMessage { return json.RawMessage(text) }

func joinJSON(list []json.RawMessage) string {
	var all []string
	for _, r := range list {
		all = append(all, string(r))
	}
	return strings.Join(all, " ")
}

func TestMergeWithEmptySectionChangesNothing(t *testing.T) {
	t.Parallel()
	full := Section{
		Modules:   map[string]string{"web": "sha256:1"},
		Resources: []schema.Resource{{ID: "web/site"}},
		Host: schema.HostSection{
			Config:    map[string]json.RawMessage{"a": rawJSON("1")},
			Telemetry: map[string]json.RawMessage{"b": rawJSON("2")},
			Access:    map[string]json.RawMessage{"c": rawJSON("3"), sshCAKeysField: rawJSON(`["k"]`)},
		},
		Devices:   schema.DeviceSection{Assignments: []json.RawMessage{rawJSON(`{"allocationId":"d"}`)}},
		Instances: []json.RawMessage{rawJSON(`{"id":"i"}`)},
		Site:      schema.SiteSection{CacheImages: []string{"image"}},
		Daemon:    rawJSON(`{"version":"1"}`),
	}
	want, _ := json.Marshal(Merge(full))
	for _, sections := range [][]Section{{full, {}}, {{}, full}} {
		got, _ := json.Marshal(Merge(sections...))
		if string(got) != string(want) {
			t.Errorf("merged with an empty section:\n%s\nwant\n%s", got, want)
		}
	}
}

func TestMergeCombinesMapsByKey(t *testing.T) {
	t.Parallel()
	section := func(own, shared string) Section {
		m := map[string]json.RawMessage{own: rawJSON(`"own"`), "shared": rawJSON(shared)}
		return Section{Host: schema.HostSection{Config: m, Telemetry: maps.Clone(m), Access: maps.Clone(m)}}
	}
	got := Merge(section("first", `1`), section("second", `2`))
	for name, m := range map[string]map[string]json.RawMessage{"config": got.Host.Config, "telemetry": got.Host.Telemetry, "access": got.Host.Access} {
		if len(m) != 3 || string(m["shared"]) != `2` || m["first"] == nil || m["second"] == nil {
			t.Errorf("%s = %v, want first, second and shared=2", name, m)
		}
	}
}

func TestMergeTakesUnionOfSSHKeys(t *testing.T) {
	t.Parallel()
	section := func(keys string) Section {
		return Section{Host: schema.HostSection{Access: map[string]json.RawMessage{sshCAKeysField: rawJSON(keys)}}}
	}
	if got := string(Merge(section(`["a","b"]`), section(`["b","c"]`)).Host.Access[sshCAKeysField]); got != `["a","b","c"]` {
		t.Errorf("keys = %s, want a, b, c", got)
	}
}

func TestMergeCombinesListsByID(t *testing.T) {
	t.Parallel()
	for field, pick := range map[string]func(Section) []json.RawMessage{
		"allocationId": func(s Section) []json.RawMessage { return s.Devices.Assignments },
		"id":           func(s Section) []json.RawMessage { return s.Instances },
	} {
		entry := func(id, value string) json.RawMessage {
			return rawJSON(`{"` + field + `":"` + id + `","v":` + value + `}`)
		}
		section := func(entries ...json.RawMessage) Section {
			return Section{Devices: schema.DeviceSection{Assignments: entries}, Instances: entries}
		}
		got := pick(Merge(section(entry("a", "1"), entry("b", "1")), section(entry("b", "2"), entry("c", "2"))))
		want := []json.RawMessage{entry("a", "1"), entry("b", "2"), entry("c", "2")}
		if joinJSON(got) != joinJSON(want) {
			t.Errorf("by %s: %s, want %s", field, joinJSON(got), joinJSON(want))
		}
	}
}

func TestMergeUsesLastSiteField(t *testing.T) {
	t.Parallel()
	images := func(names ...string) Section { return Section{Site: schema.SiteSection{CacheImages: names}} }
	got := Merge(images("a", "b"), images("c"), Section{}).Site.CacheImages
	if !slices.Equal(got, []string{"c"}) {
		t.Errorf("cacheImages = %v, want [c]", got)
	}
}

func TestMergeReplacesDaemon(t *testing.T) {
	t.Parallel()
	got := Merge(Section{Daemon: rawJSON(`{"version":"1","channel":"x"}`)}, Section{Daemon: rawJSON(`{"version":"2"}`)}, Section{})
	if string(got.Daemon) != `{"version":"2"}` {
		t.Errorf("daemon = %s, want only version 2", got.Daemon)
	}
}

func TestMergeDoesNotModifyArguments(t *testing.T) {
	t.Parallel()
	first := Section{
		Modules: map[string]string{"a": "1"}, Instances: []json.RawMessage{rawJSON(`{"id":"a"}`)},
		Resources: []schema.Resource{{ID: "x", Path: "1"}},
		Host:      schema.HostSection{Access: map[string]json.RawMessage{sshCAKeysField: rawJSON(`["a"]`)}},
	}
	before, _ := json.Marshal(first)
	Merge(first, Section{
		Modules: map[string]string{"a": "2"}, Instances: []json.RawMessage{rawJSON(`{"id":"a","v":2}`)},
		Resources: []schema.Resource{{ID: "x", Path: "2"}},
		Host:      schema.HostSection{Access: map[string]json.RawMessage{sshCAKeysField: rawJSON(`["b"]`)}},
	})
	if after, _ := json.Marshal(first); string(after) != string(before) {
		t.Errorf("Merge changed its argument from %s to %s", before, after)
	}
}
