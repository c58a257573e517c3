package dashboard

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// timeline is the time axis of a [lineChart].
type timeline struct {
	from, to time.Time
	step     time.Duration
}

func (t timeline) x(at time.Time) float64 {
	return math.Round(10*plotWidth*share(int64(at.Sub(t.from)), int64(t.to.Sub(t.from)))) / 10
}

// bounds returns the left and right edge of the step that starts at start. The last step may be unfinished.
func (t timeline) bounds(start time.Time) (left, right float64) {
	return t.x(start), t.x(start.Add(t.step))
}

// reading holds a value for each line of a chart, during the step that starts at at.
type reading struct {
	at     time.Time
	values []float64
	text   string // shown on hover
}

// lineChart shows amounts over time, from zero to a round number above the highest.
type lineChart struct {
	Title, Class   string
	Figure, Detail string // the headline
	Legend         []string
	Top, Middle    string   // labels of the value axis
	Peak           string   // of all lines
	Curves         []string // SVG paths, one per line; none without readings
	Area           string   // below the first line
	Steps          []chartStep
	Empty          string // shown instead of the lines
}

// chartStep is the strip of a chart that shows a reading's text on hover.
type chartStep struct {
	X, Width string
	Text     string
}

// scale describes the value axis of a chart.
type scale struct {
	least  float64 // the lowest top, so that noise does not fill the chart
	binary bool    // the top is a power of two
	format func(float64) string
}

// top returns a round number of at least peak, whose half is round too.
func (s scale) top(peak float64) float64 {
	peak = max(peak, s.least)
	if s.binary {
		return math.Exp2(math.Ceil(math.Log2(peak)))
	}
	unit := math.Pow(10, math.Floor(math.Log10(peak)))
	for _, factor := range []float64{1, 2, 3, 4, 6, 8} {
		if peak <= factor*unit {
			return factor * unit
		}
	}
	return 10 * unit
}

// draw adds the lines. They break wherever a step has no reading, so that an outage is a gap.
func (c lineChart) draw(t timeline, s scale, readings []reading) lineChart {
	if len(readings) == 0 {
		return c
	}
	var peak float64
	for _, r := range readings {
		for _, value := range r.values {
			peak = max(peak, value)
		}
		left, right := t.bounds(r.at)
		c.Steps = append(c.Steps, chartStep{fmt.Sprintf("%.1f", left), fmt.Sprintf("%.1f", right-left), r.at.UTC().Format("Jan 2, 15:04 UTC: ") + r.text})
	}
	top := s.top(peak)
	c.Top, c.Middle, c.Peak, c.Curves = s.format(top), s.format(top/2), s.format(peak), make([]string, len(readings[0].values))
	for len(readings) > 0 {
		n := 1
		for n < len(readings) && readings[n].at.Sub(readings[n-1].at) <= t.step {
			n++
		}
		for line := range c.Curves {
			var points []string
			for _, r := range readings[:n] {
				left, right := t.bounds(r.at)
				points = append(points, fmt.Sprintf("%.1f,%.1f", (left+right)/2, plotHeight*(1-r.values[line]/top)))
			}
			path := "M" + strings.Join(points, " ")
			c.Curves[line] += path + "h0" // the empty segment makes a single point visible
			if line == 0 {
				firstX, _, _ := strings.Cut(points[0], ",")
				c.Area += fmt.Sprintf("%sV%dH%sZ", path, plotHeight, firstX)
			}
		}
		readings = readings[n:]
	}
	return c
}

// formatAmount prints about three significant digits, such as 0.07, 12.5 or 1.25k.
func formatAmount(value float64) string {
	suffixes := []string{"", "k", "M", "G"}
	for value >= 999.5 && len(suffixes) > 1 {
		value, suffixes = value/1000, suffixes[1:]
	}
	precision := 100.0
	switch {
	case value >= 100:
		precision = 1
	case value >= 10:
		precision = 10
	case value > 0 && value < 0.005:
		return "<0.01"
	}
	return strconv.FormatFloat(math.Round(value*precision)/precision, 'f', -1, 64) + suffixes[0]
}
