package compose

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestJobGetsSettingsAndSecrets(t *testing.T) {
	t.Parallel()
	job := newContainer("report", map[string]string{"URL": "${provision.postgresql.url}"})
	job.Type, job.Schedule = schema.TypeJob, "${v}"
	composeWith := func(schedule string) Output {
		in := newShopInput(schedule, job)
		return mustCompose(t, in)
	}
	if got := findResource(t, composeWith("@daily").Declaration, "shop/report"); got.Schedule != "@daily" || len(got.Secrets) != 1 {
		t.Errorf("job = %+v, want the schedule and one sealed credential", got)
	}
	if blocked := composeWith("daily").Blocked; len(blocked) != 1 || !strings.Contains(blocked[0].Message, "not a valid schedule") {
		t.Errorf("blocked = %+v, want an invalid schedule", blocked)
	}
}
