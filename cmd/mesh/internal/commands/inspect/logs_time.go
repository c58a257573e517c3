package inspect

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// pastTime is a flag that takes a period before now, or a time. A period of zero sets no time.
type pastTime struct{ at *time.Time }

var pastTimeLayouts = []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}

// DescribeValues completes the usage error for an invalid value.
func (pastTime) DescribeValues() string {
	return "a duration before now such as 10m or 7d, a date such as 2026-03-01, or a time such as 2026-03-01T09:00:00Z"
}

func (pastTime) Type() string { return "duration" }

func (p pastTime) String() string {
	if p.at.IsZero() {
		return "0s"
	}
	return p.at.Format(time.RFC3339Nano)
}

func (p pastTime) Set(text string) error {
	for _, layout := range pastTimeLayouts {
		if at, err := time.ParseInLocation(layout, strings.Replace(text, " ", "T", 1), time.Local); err == nil {
			*p.at = at.UTC()
			return nil
		}
	}
	if count, inDays := strings.CutSuffix(text, "d"); inDays {
		if days, err := strconv.ParseUint(count, 10, 16); err == nil {
			text = strconv.FormatUint(24*days, 10) + "h"
		}
	}
	ago, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return err
	case ago < 0:
		return errors.New("the period must not be negative")
	case ago > 0:
		*p.at = time.Now().Add(-ago).UTC()
	}
	return nil
}
