package data

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// backupIDPattern matches the ID of a backup or restore point.
var backupIDPattern = regexp.MustCompile(`^[a-z0-9]{10}(-[0-9]+)?$`)

var errNoTime = errors.New("expected a time, such as 14:06, 'yesterday 14:06', '2027-01-31 14:06', 2027-01-31T14:06:00Z or 2h, or an ID from mesh backup ls")

const shownTimeLayout = "2006-01-02 15:04:05 MST"

// parsePastTime parses a time. One without a zone is in that of now.
func parsePastTime(text string, now time.Time) (time.Time, error) {
	at, err := parseTime(strings.Join(strings.Fields(text), " "), now)
	switch {
	case err != nil:
		return time.Time{}, err
	case at.Before(time.Unix(0, 0)):
		return time.Time{}, errNoTime
	}
	return at, nil
}

// checkNotFuture is apart from parsing, so that the validity of a command line does not depend on the time of day.
func checkNotFuture(at, now time.Time) error {
	if !at.After(now) {
		return nil
	}
	return cli.UsageError("--at %s is in the future; name the day too, as in 'yesterday 14:06', or the zone, as in 2027-01-31T14:06:00Z",
		at.In(now.Location()).Format(shownTimeLayout))
}

func parseTime(text string, now time.Time) (time.Time, error) {
	yesterday := now.AddDate(0, 0, -1)
	switch text {
	case "now":
		return now, nil
	case "yesterday":
		return yesterday, nil
	}
	if age, err := time.ParseDuration(strings.TrimSuffix(text, " ago")); err == nil && age > 0 {
		return now.Add(-age), nil
	}
	if clock, found := strings.CutPrefix(text, "yesterday "); found {
		text = yesterday.Format(time.DateOnly) + " " + clock
	} else if !strings.Contains(text, "-") {
		text = now.Format(time.DateOnly) + " " + text
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00"} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if wall, err := time.Parse(layout, text); err == nil {
			return inZone(wall, now.Location())
		}
	}
	return time.Time{}, errNoTime
}

// inZone returns the instant at which a zone's clocks showed wall, which is in UTC. A change of the clocks can skip or repeat that.
func inZone(wall time.Time, zone *time.Location) (time.Time, error) {
	var instants []time.Time
	for _, days := range []int{-1, 1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := at.Zone(); actual == offset {
			instants = append(instants, at)
		}
	}
	switch {
	case len(instants) == 0:
		return time.Time{}, errors.New("the clocks skipped that time; name an earlier or later one")
	case !instants[0].Equal(instants[len(instants)-1]):
		return time.Time{}, fmt.Errorf("the clocks showed that time twice; pass %s or %s", instants[0].Format(time.RFC3339), instants[1].Format(time.RFC3339))
	}
	return instants[0], nil
}
