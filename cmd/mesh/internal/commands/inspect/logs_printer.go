package inspect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/protocol/logmerge"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// How long one node's lines wait for older lines from other nodes.
const (
	firstResponseHold = 3 * time.Second
	followHold        = time.Second
)

// logTimeLayout has a fixed width, so that the text after it lines up.
const logTimeLayout = "2006-01-02T15:04:05.000Z"

// logPrinter merges the responses of several nodes into one stream. It is safe for concurrent use.
type logPrinter struct {
	*cli.App
	timestamps bool
	search     bool // the request covers earlier releases

	mu        sync.Mutex
	window    logmerge.Window
	timer     *time.Timer       // fires when the window's first lines are due
	nodes     int               // nodes that run the module
	awaited   int               // nodes that have yet to send their first response
	failed    int               // nodes whose first response was a failure
	prefix    bool              // prefix each line with its node and resource
	lastNotes map[string]string // by source, so that following does not repeat them

	showReleases bool  // prefix each line with its release, if that is known
	lastRelease  int64 // of the last line that had one
}

func splitLog(node string, log command.Log) []logmerge.Line {
	return logmerge.WithReleases(logmerge.Split(node, log.Resource, log.Text, log.LineTimes()), log.Releases)
}

func newLogPrinter(a *cli.App, nodes int, timestamps bool) *logPrinter {
	return &logPrinter{App: a, timestamps: timestamps, nodes: nodes, awaited: nodes, prefix: nodes > 1, lastNotes: map[string]string{}}
}

// addFirstResponse is like addResponse, and prints all held lines once every node has responded.
func (p *logPrinter) addFirstResponse(c api.Command) command.Cursors {
	cursors, ok := p.addResponse(c, firstResponseHold)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !ok {
		p.failed++
	}
	if p.awaited--; p.awaited == 0 {
		p.printLines(p.window.Flush())
	}
	return cursors
}

// addResponse prints a node's lines after holding them for a while. It returns the cursors to resume from, or false
// if the command failed.
func (p *logPrinter) addResponse(c api.Command, hold time.Duration) (command.Cursors, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out command.LogsOut
	if err := cmp.Or(workload.CommandError(c), workload.DecodeCommandResult(c, &out)); err != nil {
		p.printNote(c.Node, err.Error())
		return nil, false
	}
	p.printNote(c.Node, "")
	p.prefix = p.prefix || len(out.Resources) > 1
	cursors, logs := command.Cursors{}, [][]logmerge.Line{}
	for _, log := range out.Resources {
		cursors[log.Resource], logs = log.Cursor, append(logs, splitLog(c.Node, log))
		source := c.Node + " " + log.Resource
		if log.Note != "" {
			log.Note = source + ": " + log.Note
		}
		p.printNote(source, log.Note)
		if log.Cut {
			p.PrintError(source + ": earlier lines were omitted because of a size limit" + p.adviseOnCut(log))
		}
	}
	if p.nodes == 1 {
		hold = 0
	}
	p.window.Add(time.Now().Add(hold), logs...)
	p.printDueLines()
	return cursors, true
}

func (p *logPrinter) adviseOnCut(log command.Log) string {
	if times := log.LineTimes(); p.search && len(times) > 0 && times[0] != 0 {
		return "; read them with --until " + time.Unix(0, times[0]).UTC().Format(time.RFC3339Nano)
	}
	return ""
}

// printNote prints a note unless it is empty or the same as the source's last one.
func (p *logPrinter) printNote(source, note string) {
	if note != "" && note != p.lastNotes[source] {
		p.PrintError(note)
	}
	p.lastNotes[source] = note
}

// dropNode reports that the module has left a followed node. It returns false if that was the last one.
func (p *logPrinter) dropNode(cause error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nodes--; p.nodes == p.failed {
		return false
	}
	p.PrintError(cause.Error())
	return true
}

// printDueLines prints the lines that have been held long enough, and sets the timer for the rest. The caller
// holds p.mu.
func (p *logPrinter) printDueLines() {
	p.printLines(p.window.Take(time.Now()))
	if due, holding := p.window.Due(); holding && p.timer == nil {
		p.timer = time.AfterFunc(time.Until(due), func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.timer = nil
			p.printDueLines()
		})
	}
}

// flush prints all held lines.
func (p *logPrinter) flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.printLines(p.window.Flush())
}

func (p *logPrinter) printLines(lines []logmerge.Line) {
	for _, line := range lines {
		if line.Release != 0 {
			p.showReleases = p.showReleases || (p.lastRelease != 0 && p.lastRelease != line.Release)
			p.lastRelease = line.Release
		}
	}
	for _, line := range lines {
		if p.Output == "json" {
			_ = json.NewEncoder(p.Stdout).Encode(line)
			continue
		}
		text, source := line.Text, ""
		if p.prefix {
			source = line.Node + " " + line.Resource + " "
		}
		if p.showReleases && line.Release != 0 {
			source += fmt.Sprintf("v%d ", line.Release)
		}
		if source != "" {
			text = source + "| " + text
		}
		if p.timestamps {
			text = formatLogTime(line.Time) + " " + text
		}
		fmt.Fprintln(p.Stdout, text)
	}
}

func formatLogTime(at time.Time) string {
	if at.IsZero() {
		return fmt.Sprintf("%-*s", len(logTimeLayout), "-")
	}
	return at.UTC().Format(logTimeLayout)
}
