package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// period is a choice of the metrics page, with the labels of its time axis.
type period struct{ Range, Label, Start, Middle string }

var periods = []period{
	{api.RangeHour, "Last hour", "1 hour ago", "30 min ago"},
	{api.RangeDay, "Last day", "1 day ago", "12 hours ago"},
	{api.RangeWeek, "Last week", "7 days ago", "3.5 days ago"},
}

// releaseMark is a release's vertical line in the charts.
type releaseMark struct {
	api.Release
	X       float64
	Label   string // such as v7
	URL     string // empty for a push
	Crowded bool   // the label would overlap that of a newer release
}

const (
	maxMarkedReleases = 100
	maxListedReleases = 6
	markLabelWidth    = 30 // in SVG units
)

type metricsData struct {
	moduleHeader
	Period        period
	Periods       []period
	Charts        []lineChart
	Marks, Listed []releaseMark
	ShowReleases  bool
	Unmarked      bool // the period has more releases than are marked
	Traffic       *api.Traffic
	Routed        bool
}

func metricsPage(r *request) (page, error) {
	header, err := r.loadModule("Metrics")
	if err != nil {
		return page{}, err
	}
	name := cmp.Or(r.Query("range"), api.RangeHour)
	usage, err := call(r, api.UsageModule, api.ModuleUsageIn{Module: header.Module, Range: name})
	if err != nil {
		return page{}, err
	}
	releases, err := callIfAllowed(r, api.ReleaseList, api.ReleaseListIn{Module: header.Module, Limit: maxMarkedReleases})
	if err != nil {
		return page{}, err
	}
	axis := timeline{usage.From, usage.To, time.Duration(usage.StepSeconds) * time.Second}
	data := metricsData{
		moduleHeader: header, Periods: periods, Period: periods[max(0, slices.IndexFunc(periods, func(p period) bool { return p.Range == name }))],
		Marks: markReleases(axis, releases.Releases), ShowReleases: r.Can(api.ReleaseList.Action), Traffic: usage.Traffic,
		Unmarked: releases.More && releases.Releases[len(releases.Releases)-1].Created.After(usage.From),
		Routed:   len(header.Routes) > 0 || (usage.Traffic != nil && usage.Traffic.Requests > 0),
	}
	data.Listed = data.Marks[:min(len(data.Marks), maxListedReleases)]
	if data.Routed {
		data.Charts = trafficCharts(axis, usage)
	}
	data.Charts = append(data.Charts, resourceCharts(axis, usage)...)
	return page{template: "metrics", Title: "Metrics of " + header.Module, Data: data}, nil
}

// markReleases returns the marks of the releases that were requested during the period, newest first.
func markReleases(axis timeline, releases []api.Release) (marks []releaseMark) {
	labelled := float64(2 * plotWidth) // position of the last label
	for _, release := range releases {
		if release.Created.Before(axis.from) || release.State == api.ReleaseQueued {
			continue
		}
		mark := releaseMark{Release: release, X: axis.x(release.Created), Label: "push"}
		switch {
		case release.Version > 0:
			mark.Label = "v" + strconv.FormatInt(release.Version, 10)
		case release.ID > 0:
			mark.Label = "#" + strconv.FormatInt(release.ID, 10)
		case len(marks) > 0 && marks[len(marks)-1].ID == 0 && marks[len(marks)-1].Manifest == release.Manifest:
			continue // a push is listed once for each node
		}
		if release.ID > 0 && release.Module != "" {
			mark.URL = releaseURL(release.Module, release.ID)
		}
		if mark.Crowded = labelled-mark.X < markLabelWidth; !mark.Crowded {
			labelled = mark.X
		}
		marks = append(marks, mark)
	}
	return marks
}

func trafficCharts(axis timeline, usage api.ModuleUsageOut) []lineChart {
	var rates, failures, latencies []reading
	for _, point := range usage.Points {
		t := point.Traffic
		if t == nil {
			continue
		}
		minutes := " in " + count(t.Minutes, "minute")
		if t.PartialMinutes > 0 {
			minutes += ", or more"
		}
		rates = append(rates, reading{point.At, []float64{float64(t.Requests) / float64(t.Minutes)}, count(int(t.Requests), "request") + minutes})
		failures = append(failures, reading{point.At, []float64{float64(t.Errors) / float64(t.Minutes)}, count(int(t.Errors), "error") + minutes})
		if l := t.Latency; l != nil {
			text := fmt.Sprintf("median %s, p95 %s, p99 %s", formatPercentile(l.P50), formatPercentile(l.P95), formatPercentile(l.P99))
			latencies = append(latencies, reading{point.At, []float64{l.P95, l.P50}, text})
		}
	}
	requests := lineChart{Title: "Requests per minute", Empty: noMeasurements}
	errors := lineChart{Title: "Errors (5xx) per minute", Class: "failures", Empty: noMeasurements}
	latency := lineChart{Title: "Latency", Legend: []string{"p95", "median"}, Empty: noMeasurements}
	if total := usage.Traffic; total != nil {
		requests.Figure, requests.Detail = formatAmount(float64(total.Requests)), "in total"
		errors.Figure, errors.Detail = formatAmount(float64(total.Errors)), "in total"
		if total.Errors > 0 {
			errors.Detail += ", " + formatAmount(100*share(total.Errors, total.Requests)) + "% of requests"
		}
		if latency.Empty = "No requests in this period"; total.Latency != nil {
			latency.Figure, latency.Detail = formatPercentile(total.Latency.P95), "p95; median "+formatPercentile(total.Latency.P50)
		}
	}
	perMinute := scale{least: 2, format: formatAmount}
	return []lineChart{
		requests.draw(axis, perMinute, rates), errors.draw(axis, perMinute, failures), latency.draw(axis, scale{least: 10, format: formatMillis}, latencies),
	}
}

const noMeasurements = "No measurements in this period"

func resourceCharts(axis timeline, usage api.ModuleUsageOut) []lineChart {
	draw := func(title string, s scale, pick func(api.Use) *int64, format func(int64) string) lineChart {
		var readings []reading
		var sum int64
		for _, point := range usage.Points {
			if used := pick(point.Used); used != nil {
				readings, sum = append(readings, reading{point.At, []float64{float64(*used)}, format(*used)}), sum+*used
			}
		}
		c := lineChart{Title: title, Empty: noMeasurements}
		if len(readings) > 0 {
			c.Figure, c.Detail = format(sum/int64(len(readings))), "on average"
		}
		return c.draw(axis, s, readings)
	}
	cores := scale{least: 100, format: func(thousandths float64) string { return formatAmount(thousandths / 1000) }}
	bytes := scale{least: 1 << 20, binary: true, format: func(n float64) string { return formatBytes(int64(n)) }}
	return []lineChart{
		draw("CPU of all replicas", cores, func(u api.Use) *int64 { return u.CPU }, formatCoresUsed),
		draw("Memory of all replicas", bytes, func(u api.Use) *int64 { return u.Memory }, formatBytes),
	}
}

func formatMillis(ms float64) string {
	if ms >= 1000 {
		return formatAmount(ms/1000) + " s"
	}
	return formatAmount(ms) + " ms"
}

// formatPercentile does not pretend to know a latency outside the ingress's buckets.
func formatPercentile(ms float64) string {
	switch {
	case ms <= 5:
		return "≤ 5 ms"
	case ms >= 10_000:
		return "≥ 10 s"
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return formatMillis(ms)
}
