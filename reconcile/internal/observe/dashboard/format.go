package dashboard

import (
	"fmt"
	"html/template"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/internal/termtext"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

var templateFuncs = template.FuncMap{
	"ago":        ago,
	"arrows":     strings.NewReplacer(" -> ", " → ").Replace,
	"asset":      assetURL,
	"backupRun":  backupRunURL,
	"bytes":      formatBytes,
	"commit":     shortCommit,
	"cores":      formatCoresUsed,
	"count":      count,
	"digests":    shortDigests,
	"elapsed":    elapsed,
	"excerpt":    excerpt,
	"firstLine":  firstLine,
	"inc":        func(i int) int { return i + 1 },
	"join":       strings.Join,
	"markIcon":   func(t tone) string { return markIcons[t] },
	"meter":      newMeter,
	"millis":     func(n int64) string { return formatDuration(time.Duration(n) * time.Millisecond) },
	"nextRun":    nextRun,
	"nodes":      listNodes,
	"next":       nextAction,
	"operator":   operatorName,
	"progress":   progressTone,
	"parts":      api.DescribeParts,
	"plain":      termtext.Strip,
	"resource":   resourceURL,
	"retention":  describeRetention,
	"routeURL":   routeURL,
	"routes":     describeRoutes,
	"section":    describeSection,
	"short":      api.Short,
	"source":     describeSource,
	"withOutput": schema.JoinOutput,
	"tone":       toneOf,
	"words":      func(state string) string { return strings.ReplaceAll(strings.ToLower(state), "-", " ") },
}

// tone is a status colour, and the name of its CSS class.
type tone string

const (
	toneOK      tone = "ok"
	toneBad     tone = "bad"
	toneWarning tone = "warn"
	toneBusy    tone = "busy"
	toneIdle    tone = "idle"
)

// markIcons gives each tone a shape, so that colour is never the only signal.
var markIcons = map[tone]string{toneOK: "check", toneBad: "cross", toneWarning: "pause", toneBusy: "spinner", toneIdle: "check"}

// toneOf returns the tone of any state in the API. "running" means healthy; use [progressTone] where it means
// unfinished.
func toneOf(state string) tone {
	switch strings.ToLower(state) {
	case "live", "ready", "running", "applied", "succeeded", "done", "built", "promoted", "unchanged", "approved", "published", "recovered", "heard", "issued", "joined":
		return toneOK
	case "problem", "failed", "partly failed", "failing", "refused", "rolled-back", "silent", "unreachable", "cloned", "timed-out", "forbidden", "blocked", "unresolved":
		return toneBad
	case "behind", "pending", "unplaced", "deferred", "suspended", "never-heard", "unknown", "drifted", "ambiguous", "overruled":
		return toneWarning
	case "progressing", "queued", "starting", "started", "pushed", "rolling-back", "cancelling", "begun", "installing":
		return toneBusy
	}
	return toneIdle
}

// progressTone returns the tone of a build, release, step or job run.
func progressTone(state string) tone {
	switch state {
	case "running":
		return toneBusy
	case "pending":
		return toneIdle
	}
	return toneOf(state)
}

// ago describes how far t is from now. It counts no seconds, so that a quiet page needs few updates.
func ago(t time.Time) string {
	format, d := "%s ago", time.Since(t)
	if d < -time.Minute {
		format, d = "in %s", -d
	}
	switch {
	case d < time.Minute:
		return "just now"
	case d < time.Hour:
		return fmt.Sprintf(format, strconv.Itoa(int(d.Minutes()))+" min")
	case d < 48*time.Hour:
		return fmt.Sprintf(format, count(int(d.Hours()), "hour"))
	}
	return fmt.Sprintf(format, count(int(d.Hours()/24), "day"))
}

// nextRun is like [ago] for a job's next run, which is never in the past, even if it is overdue.
func nextRun(t time.Time) string {
	if time.Until(t) <= time.Minute {
		return "within a minute"
	}
	return ago(t)
}

// elapsed returns the duration of an operation, up to now if it has not ended, or "" if it has not started.
func elapsed(start, end time.Time) string {
	switch {
	case start.IsZero():
		return ""
	case end.IsZero():
		return formatDuration(time.Since(start).Truncate(time.Second))
	}
	return formatDuration(end.Sub(start))
}

func formatDuration(d time.Duration) string {
	if d < 10*time.Second {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", max(d, 0).Seconds()), ".0") + "s"
	}
	return strings.NewReplacer("h", "h ", "m", "m ").Replace(d.Round(time.Second).String())
}

func formatBytes(n int64) string { return units.BytesSize(float64(n)) }

func formatCores(thousandths int64) string {
	if thousandths%1000 == 0 {
		return count(int(thousandths/1000), "core")
	}
	return formatCoresUsed(thousandths)
}

// formatCoresUsed always prints two decimals, so that the values of a column align.
func formatCoresUsed(thousandths int64) string {
	return fmt.Sprintf("%.2f cores", float64(thousandths)/1000)
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return strconv.Itoa(n) + " " + noun + "s"
}

func shortCommit(hash string) string { return hash[:min(len(hash), 7)] }

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// operatorName names the mesh itself instead of the extension that acted.
func operatorName(by string) string {
	if strings.HasPrefix(by, "extension ") {
		return "mesh"
	}
	return by
}

var longDigest = regexp.MustCompile(`(?:registry\.mesh/[^@\s]+@)?sha256:([0-9a-f]{12})[0-9a-f]{52}`)

// shortDigests abbreviates the digests in a text, and omits the repository of an image that the mesh built.
func shortDigests(text string) string { return longDigest.ReplaceAllString(text, "$1") }

// describeSource replaces the address of a snapshot, which only the mesh can use.
func describeSource(repository string) string {
	if upload.ModuleOf(repository) != "" {
		return "uploaded files"
	}
	return repository
}

// describeSection names the subject of a change to a declaration outside its resources. It returns "" for a resource's change.
func describeSection(change api.Change) string {
	if change.Type != "section" {
		return ""
	}
	key, isHostConfig := strings.CutPrefix(change.Resource, "host.config.")
	if module, isData := datageneration.ModuleOfKey(key); isHostConfig && isData {
		return "the record of where the data of " + module + " is"
	}
	return "the node's settings (" + strings.TrimPrefix(key, "host.") + ")"
}

func moduleURL(module string) string { return "/modules/" + url.PathEscape(module) }

func releaseURL(module string, id int64) string {
	return moduleURL(module) + "/releases/" + strconv.FormatInt(id, 10)
}

// resourceURL returns the page of a resource such as module/shop, or "" if it has none.
func resourceURL(resource string) string {
	if kind, name, _ := strings.Cut(resource, "/"); name != "" && (kind == "module" || kind == "node") {
		return "/" + kind + "s/" + url.PathEscape(name)
	}
	return ""
}

// routeURL returns a route's URL for display, without the scheme.
func routeURL(route api.Route) string {
	return strings.TrimSuffix(strings.TrimPrefix(route.URL, "https://"), "/")
}

// Limits of an excerpt.
const (
	excerptLines = 6
	excerptRunes = 800
)

// excerpt shortens an error. It keeps the first line, which names the failure, and the last lines of output.
func excerpt(text string) string {
	lines := strings.Split(strings.TrimSpace(termtext.Strip(text)), "\n")
	if len(lines) > excerptLines {
		lines = append([]string{lines[0], "…"}, lines[len(lines)-excerptLines+2:]...)
	}
	return truncate(strings.Join(lines, "\n"), excerptRunes)
}

func truncate(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}
