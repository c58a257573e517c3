package dashboard

import (
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// meter is the used share of a resource.
type meter struct {
	Percent int
	Tone    tone
}

// newMeter returns nil if the amounts were not measured.
func newMeter(used, total *int64) *meter {
	if used == nil || valueOrZero(total) <= 0 {
		return nil
	}
	m := &meter{Percent: int(100*share(*used, *total) + 0.5), Tone: toneOK}
	switch {
	case m.Percent >= 90:
		m.Tone = toneBad
	case m.Percent >= 75:
		m.Tone = toneWarning
	}
	return m
}

func share(used, total int64) float64 { return min(max(float64(used)/float64(total), 0), 1) }

// The plot area of a chart, in SVG units. The template draws the axes around it.
const (
	plotWidth  = 280
	plotHeight = 100
)

// chart is a resource's use over time, from zero to the node's size.
type chart struct {
	Title       string
	Now         *meter
	Amount      string // such as "3.1GiB of 8GiB"
	Peak        int    // percent
	Curve, Area string // SVG paths; empty without measurements
	Start       string // label of the time axis
}

func newChart(title string, history api.UsageHistoryOut, now api.Use, pick func(api.Use) *int64, format func(int64) string) chart {
	total, span := pick(history.Total), history.To.Sub(history.From)
	c := chart{Title: title, Now: newMeter(pick(now), total), Start: count(int(span.Round(time.Hour).Hours()), "hour") + " ago"}
	if c.Now != nil {
		c.Amount = format(*pick(now)) + " of " + format(*total)
	}
	if valueOrZero(total) <= 0 || span <= 0 {
		return c
	}
	for _, run := range measuredRuns(history, pick) {
		x := func(i int) float64 { return plotWidth * share(int64(run[i].At.Sub(history.From)), int64(span)) }
		var line strings.Builder
		for i, point := range run {
			used := pick(point.Used)
			c.Peak = max(c.Peak, newMeter(used, total).Percent)
			fmt.Fprintf(&line, " %.1f,%.1f", x(i), plotHeight*(1-share(*used, *total)))
		}
		c.Curve += "M" + line.String() + "h0" // the empty segment makes a single point visible
		c.Area += fmt.Sprintf("M%s V%d H%.1f Z", line.String(), plotHeight, x(0))
	}
	return c
}

// measuredRuns splits a history wherever a step has no measurement, so that an outage is drawn as a gap.
func measuredRuns(history api.UsageHistoryOut, pick func(api.Use) *int64) (runs [][]api.UsagePoint) {
	var last time.Time
	for _, point := range history.Points {
		if pick(point.Used) == nil {
			continue
		}
		if len(runs) == 0 || point.At.Sub(last) > time.Duration(history.StepSeconds)*time.Second {
			runs = append(runs, nil)
		}
		runs[len(runs)-1], last = append(runs[len(runs)-1], point), point.At
	}
	return runs
}
