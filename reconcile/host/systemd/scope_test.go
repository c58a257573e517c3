package systemd

import (
	"slices"
	"testing"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

func TestScopeSurvivesOOMKillOfOneProcess(t *testing.T) {
	for _, test := range []struct {
		name     string
		refusal  string   // the error for a request with an OOMPolicy
		policies []string // of each request
		fails    bool
	}{
		{name: "current systemd", policies: []string{"continue"}},
		{name: "systemd without the property", refusal: unknownPropertyError, policies: []string{"continue", ""}},
		{name: "another error", refusal: "org.freedesktop.systemd1.UnitExists", policies: []string{"continue"}, fails: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			var policies []string
			err := Scope{Name: "m.s", Pid: 7}.start(func(properties []dbus.Property) error {
				policy := ""
				for _, p := range properties {
					if p.Name == "OOMPolicy" {
						policy, _ = p.Value.Value().(string)
					}
				}
				policies = append(policies, policy)
				if policy != "" && test.refusal != "" {
					return godbus.Error{Name: test.refusal}
				}
				return nil
			})
			if (err != nil) != test.fails || !slices.Equal(policies, test.policies) {
				t.Errorf("policies = %q, error = %v; want %q, and failure = %t", policies, err, test.policies, test.fails)
			}
		})
	}
}
