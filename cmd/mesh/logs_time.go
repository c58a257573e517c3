package main

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// pastTime is a flag that takes a period before now, or a time. A period of zero sets no time.
type pastTime struct{ at *time.Time }

func (pastTime) Type() string { return "duration" }

func (p pastTime) String() string {
	if p.at.IsZero() {
		return "0s"
	}
	return p.at.Format(time.RFC3339Nano)
}

func (p pastTime) Set(text string) error {
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
		*p.at = at.UTC()
		return nil
	}
	if count, inDays := strings.CutSuffix(text, "d"); inDays {
		if days, err := strconv.ParseUint(count, 10, 16); err == nil {
			text = strconv.FormatUint(24*days, 10) + "h"
		}
	}
	ago, err := time.ParseDuration(text)
	switch {
	case err != nil:
		return errors.New("use a period such as 10m, 2h or 7d, or a time such as 2026-03-01T09:00:00Z")
	case ago < 0:
		return errors.New("the period must not be negative")
	case ago > 0:
		*p.at = time.Now().Add(-ago).UTC()
	}
	return nil
}
