package iam_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestDoctorReportsTokensNearTheirEnd(t *testing.T) {
	for name, c := range map[string]struct {
		days, age, renewFor int
		change, want        string
	}{
		"no expiry":           {age: 999},
		"day 300 of a year":   {days: 365, age: 300},
		"day 350 of a year":   {days: 365, age: 350, want: "the token of ci expires on"},
		"day 370 of a year":   {days: 365, age: 370, want: "the token of ci expired on"},
		"day 2 of a month":    {days: 30, age: 2},
		"day 25 of a month":   {days: 30, age: 25, want: "mesh operator token ci --days 30 "},
		"renewed for 20 days": {days: 365, age: 350, renewFor: 20},
		"meant to lapse":      {days: 7, age: 8},
		"a member of a group": {days: 30, age: 29, change: `INSERT INTO mesh.group_members VALUES ('ci', '{}')`},
		"the installer":       {days: 30, age: 31, change: `UPDATE mesh.operators SET actions = DEFAULT`},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "ci", Days: c.days, Grants: []api.Grant{{Role: "viewer"}}})
			_, err := m.Store.Exec(t.Context(), `
UPDATE mesh.operators SET created = created - make_interval(days => $1), expires = expires - make_interval(days => $1)`, c.age)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := m.Store.Exec(t.Context(), c.change); err != nil {
				t.Fatal(err)
			}
			if c.renewFor > 0 {
				mustCall(m, api.OperatorRenew, api.OperatorTokenIn{Name: "ci", Days: c.renewFor})
			}
			var got string
			for _, f := range mustCall(m, api.SystemSelfCheck, api.None{}).Findings {
				got += f.Message + ": " + f.Fix
			}
			if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("findings = %q, want %q", got, c.want)
			}
		})
	}
}
