package schema

import (
	"strings"
	"testing"
	"time"
)

func TestScheduleNext(t *testing.T) {
	t.Parallel()
	const layout = "2006-01-02 15:04 -0700"
	// Each case lists a time and the runs that follow it.
	for name, c := range map[string]struct{ expression, zone, times string }{
		"skipped time":           {"30 2 * * *", "Europe/Paris", "2030-03-30 02:30 +0100, 2030-03-31 03:00 +0200, 2030-04-01 02:30 +0200"},
		"several skipped times":  {"0,30 2,3 * * *", "Europe/Paris", "2030-03-31 01:00 +0100, 2030-03-31 03:00 +0200, 2030-03-31 03:30 +0200"},
		"repeated time":          {"30 2 * * *", "Europe/Paris", "2030-10-26 02:30 +0200, 2030-10-27 02:30 +0200, 2030-10-28 02:30 +0100"},
		"from the repeated hour": {"30 1 * * *", "America/New_York", "2030-11-03 01:10 -0500, 2030-11-04 01:30 -0500"},
		"hourly in spring":       {"30 * * * *", "Europe/Paris", "2030-03-31 01:30 +0100, 2030-03-31 03:30 +0200"},
		"hourly in autumn":       {"30 * * * *", "Europe/Paris", "2030-10-27 02:30 +0200, 2030-10-27 02:30 +0100, 2030-10-27 03:30 +0100"},
		"skipped midnight":       {"@daily", "America/Sao_Paulo", "2018-11-03 00:00 -0300, 2018-11-04 01:00 -0200, 2018-11-05 00:00 -0200"},
		"half-hour change":       {"15 2 * * *", "Australia/Lord_Howe", "2023-09-30 02:15 +1030, 2023-10-01 02:30 +1100"},
		"Sunday as 7":            {"0 0 * * 6-7", "", "2030-01-05 00:00 +0000, 2030-01-06 00:00 +0000, 2030-01-12 00:00 +0000"},
		"day or weekday":         {"0 0 2 * 7", "", "2030-01-01 00:00 +0000, 2030-01-02 00:00 +0000, 2030-01-06 00:00 +0000"},
		"leap day":               {"0 0 29 feb *", "", "2028-02-29 00:00 +0000, 2032-02-29 00:00 +0000"},
	} {
		schedule, err := ParseSchedule(c.expression, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		times := strings.Split(c.times, ", ")
		at, _ := time.Parse(layout, times[0])
		for _, want := range times[1:] {
			if at = schedule.Next(at); at.Format(layout) != want {
				t.Errorf("%s: next run = %s, want %s", name, at.Format(layout), want)
			}
		}
	}
}

// If this fails after an upgrade of the library, Schedule.Next can be simplified.
func TestCronLibraryMishandlesDaylightSaving(t *testing.T) {
	t.Parallel()
	s, err := ParseSchedule("30 2 * * *", "Europe/Paris")
	if err != nil {
		t.Fatal(err)
	}
	if next := s.spec.Next(time.Date(2030, 3, 31, 0, 0, 0, 0, s.zone)); next.Day() != 1 {
		t.Errorf("next run in spring = %s, want the day to be dropped", next)
	}
	if second := s.spec.Next(s.spec.Next(time.Date(2030, 10, 27, 0, 0, 0, 0, s.zone))); second.Day() != 27 {
		t.Errorf("second run in autumn = %s, want it on the same day", second)
	}
}

func TestParseModuleChecksJobs(t *testing.T) {
	t.Parallel()
	for fields, want := range map[string]string{
		`"schedule": "*/5 9-17 * * mon-fri", "time-zone": "America/Port-au-Prince"`: "",
		`"schedule": "${v}", "time-zone": "${v}"`:                                   "",

		`"schedule": "61 * * * *"`:                   `resources[0].schedule: "61 * * * *" is not a valid schedule`,
		`"schedule": "0 0 0 * * *"`:                  "expected exactly 5 fields",
		`"schedule": "0 0 30 2 *"`:                   "matches no date",
		`"schedule": "@every 1s"`:                    "@every is not supported",
		`"schedule": "TZ=UTC"`:                       `belongs in "time-zone"`,
		`"schedule": "@daily", "time-zone": "Paris"`: `unknown time zone "Paris"`,
		`"schedule": "@daily", "time-zone": "Local"`: "unknown time zone",
		`"schedule": "@daily", "when": "release"`:    "cannot be combined",
		`"time-zone": "UTC"`:                         "applies only",
		`"timeout": 604801`:                          "7 days",
		`"when": "release", "after": ["web"]`:        `runs before "web" starts`,
		`"when": "release", "after": ["manual"]`:     `cannot wait for "manual"`,
	} {
		_, err := ParseModule("module.json", []byte(`{"name": "shop", "settings": {"v": {"type": "string"}},
			"artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
			"resources": [{"id": "job", "type": "job", "artifact": "app", `+fields+`},
				{"id": "web", "type": "container", "artifact": "app"}, {"id": "manual", "type": "job", "artifact": "app"}]}`))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: err = %v, want %q", fields, err, want)
		}
	}
}

func FuzzSchedule(f *testing.F) {
	for _, seed := range []string{"30 2 * * *", "*/7 * 1,15 * 5-7", "@weekly", ", , * * *", "CRON_TZ=", " ", "1/9223372036854775807 * * * *"} {
		f.Add(seed, uint32(7_700_000))
	}
	f.Fuzz(func(t *testing.T, expression string, seconds uint32) {
		schedule, err := ParseSchedule(expression, "America/Santiago")
		if err != nil {
			return
		}
		after := time.Date(2030, 1, 1, 0, 0, int(seconds%1e9), 0, time.UTC)
		if next := schedule.Next(after); !next.After(after) || next.Second() != 0 {
			t.Errorf("next run of %q after %s = %s, want a later full minute", expression, after, next)
		}
	})
}
