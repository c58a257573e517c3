package schema

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // the images of the catalogue and the controller have no time zone files

	"github.com/robfig/cron/v3"
)

// Limits of a job's "timeout", in seconds.
const (
	defaultJobTimeout = 60 * 60
	maxJobTimeout     = 7 * 24 * 60 * 60
)

// JobTimeout returns how long a run of the job may take.
func (r Resource) JobTimeout() time.Duration {
	return time.Duration(cmp.Or(r.Timeout, defaultJobTimeout)) * time.Second
}

// Schedule is a cron expression in a time zone.
type Schedule struct {
	spec *cron.SpecSchedule
	zone *time.Location
}

// ParseSchedule parses a job's "schedule" and "time-zone". An empty zone means UTC.
func ParseSchedule(expression, zone string) (Schedule, error) {
	spec, err := parseCron(expression)
	if err != nil {
		return Schedule{}, fmt.Errorf(`%s is not a valid schedule: %w; write "MINUTE HOUR DAY MONTH WEEKDAY", such as "30 2 * * *"`,
			quote(expression), err)
	}
	location, err := loadTimeZone(zone)
	return Schedule{spec, location}, err
}

// sundayAsSeven matches the weekday 7, alone or at the end of a range. Crontabs allow it, but the library does not.
var sundayAsSeven = regexp.MustCompile(`(^|,|-)7(,|$)`)

func parseCron(expression string) (*cron.SpecSchedule, error) {
	if strings.Contains(expression, "TZ=") {
		return nil, errors.New(`the time zone belongs in "time-zone"`)
	}
	fields := strings.Fields(expression)
	if len(fields) == 5 {
		fields[4] = sundayAsSeven.ReplaceAllStringFunc(fields[4], strings.NewReplacer("-7", "-6,0", "7", "0").Replace)
	}
	parsed, err := cron.ParseStandard(strings.Join(fields, " "))
	if err != nil {
		reason, _, _ := strings.Cut(err.Error(), ": strconv.")
		return nil, fmt.Errorf("%.100s", reason)
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, errors.New("@every is not supported")
	}
	if spec.Minute == 0 || spec.Hour == 0 || spec.Next(time.Unix(0, 0).UTC()).IsZero() {
		return nil, errors.New("it matches no date")
	}
	return spec, nil
}

// zoneName excludes files such as "localtime" and "posix/Europe/Paris", which only some machines have.
var zoneName = regexp.MustCompile(`^([A-Z][\w+-]*(/[A-Z][\w+-]*)*)?$`)

func loadTimeZone(name string) (*time.Location, error) {
	if zoneName.MatchString(name) && name != "Local" {
		if location, err := time.LoadLocation(name); err == nil {
			return location, nil
		}
	}
	return nil, fmt.Errorf(`unknown time zone %s; use an IANA name, such as "Europe/Paris"`, quote(name))
}

// Next returns the first run after the given time, or the zero time if there is none within five years.
//
// A time that a daylight-saving change skips is due at the change, and a time that it repeats is due only
// the first time. A schedule that matches every hour keeps its rhythm instead.
func (s Schedule) Next(after time.Time) time.Time {
	const everyHour = 1<<24 - 1
	if s.spec.Hour&everyHour == everyHour {
		return s.spec.Next(after.In(s.zone))
	}
	// In a real time zone, the library drops skipped times and returns repeated ones twice.
	for wall := s.spec.Next(s.wallClock(after)); !wall.IsZero(); wall = s.spec.Next(wall) {
		if due := s.firstInstant(wall); due.After(after) {
			return due.In(s.zone)
		}
	}
	return time.Time{}
}

func (s Schedule) offset(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// wallClock returns the reading of the zone's clocks at t, labelled as UTC.
func (s Schedule) wallClock(t time.Time) time.Time { return t.UTC().Add(s.offset(t)) }

// firstInstant returns the moment at which the zone's clocks first reach or pass a reading.
func (s Schedule) firstInstant(wall time.Time) time.Time {
	t := wall.Add(-max(s.offset(wall.AddDate(0, 0, -1)), s.offset(wall.AddDate(0, 0, 1))))
	for s.wallClock(t).Before(wall) {
		t = t.Add(time.Minute)
	}
	return t
}
