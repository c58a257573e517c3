package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/logmerge"
	"github.com/mesh-control/mesh/internal/termtext"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
)

const (
	maxLogNodes  = 10 // replicas whose logs one page merges
	maxLogLines  = 1000
	logTailLines = 200 // per container or service, when the page opens

	firstLogsTimeout  = 2 * time.Second // a node that takes longer is filled in by a live update
	followWaitSeconds = 10              // how long a host waits for new lines
	logCommandSeconds = 30              // how long a request waits for an unreachable host
)

// logFollower collects the logs of a module's replicas. It has at most one request outstanding per node, so an
// unreachable node does not delay the others.
type logFollower struct {
	query    api.ResourceLogsIn // without a node
	stopped  map[string]bool    // by node
	Missing  map[string]string  // by node and resource: the lines that the first response lacked
	cursors  map[string]command.Cursors
	pending  map[string]string // command ID by node
	retryAt  map[string]time.Time
	Notes    map[string]string // by node: why its log is missing
	Lines    []logLine
	numbered int
}

// logLine has a number, so that the browser can tell new lines from old ones.
type logLine struct {
	logmerge.Line
	Number int
}

func logsPage(r *request) (page, error) {
	header, err := r.loadModule("Logs")
	if err != nil {
		return page{}, err
	}
	var all []string
	stopped := map[string]bool{}
	for _, replica := range header.Replicas.Nodes {
		if replica.Node != "" && replica.State != api.ReplicaPending {
			stopped[replica.Node] = replica.State == api.ReplicaStopped
			all = append(all, replica.Node)
		}
	}
	nodes := all[:min(len(all), maxLogNodes)]
	if node := r.Query("node"); node != "" {
		nodes = []string{node}
	}
	timeout := time.Duration(0)
	if r.logs == nil {
		query, err := r.logQuery(header.Module)
		if err != nil {
			return page{}, err
		}
		timeout, r.logs = firstLogsTimeout, &logFollower{
			query: query, Missing: map[string]string{},
			cursors: map[string]command.Cursors{}, pending: map[string]string{}, retryAt: map[string]time.Time{}, Notes: map[string]string{},
		}
	}
	r.logs.stopped = stopped
	if err := r.logs.poll(r, nodes, timeout); err != nil {
		return page{}, err
	}
	search := r.Query("q")
	lines := slices.DeleteFunc(slices.Clone(r.logs.Lines), func(l logLine) bool { return !matchesSearch(search, termtext.Strip(l.Text)) })
	return page{template: "logs", Title: "Logs of " + header.Module, Data: struct {
		moduleHeader
		AllNodes, ShownNodes []string
		Lines                []logLine
		Notes, Missing       map[string]string
		Periods              []logPeriod
		IsSearch, Cut        bool
		ProcessNames         []string
		IfEmpty              string
	}{
		header, all, nodes, lines, r.logs.Notes, r.logs.Missing, logPeriods, r.logs.query.IsSearch(), r.logs.numbered > maxLogLines,
		processNames(header, r.Query("process")), r.logs.explainNoLines(nodes),
	}}, nil
}

// processNames lists a module's containers and services without their copies. It includes selected, which an earlier release may have had.
func processNames(m moduleHeader, selected string) []string {
	names := map[string]bool{}
	if selected != "" {
		names[selected] = true
	}
	for _, process := range m.Processes {
		names[process.Name] = true
	}
	for _, row := range processRows(m.Replicas.Nodes, m.Resources, nil) {
		names[copies.Original(row.Name)] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// explainNoLines claims that there are no lines only if every node has reported that.
func (f *logFollower) explainNoLines(nodes []string) string {
	unread := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return f.cursors[node] != nil })
	awaited := slices.DeleteFunc(slices.Clone(unread), func(node string) bool { return !f.retryAt[node].IsZero() })
	switch {
	case len(awaited) > 0:
		return "Waiting for " + listNodes(awaited) + "…"
	case len(unread) > 0:
		return "The log of " + listNodes(unread) + " could not be read."
	case f.query.Grep != "":
		return "No line matches."
	}
	return "No output yet."
}

type logPeriod struct{ Value, Label string }

var logPeriods = []logPeriod{{"1h", "Last hour"}, {"24h", "Last day"}, {"168h", "Last 7 days"}, {"720h", "Last 30 days"}}

// wordsPattern returns a pattern for the lines that may contain a search's first words in any order. The page applies the exact filter.
func wordsPattern(search string) string {
	const maxWords = 3
	var words []string
	for word := range strings.FieldsSeq(regexp.QuoteMeta(strings.ToLower(search))) {
		overlaps := slices.ContainsFunc(words, func(other string) bool { return strings.Contains(other, word) || strings.Contains(word, other) })
		if !overlaps && len(words) < maxWords {
			words = append(words, word)
		}
	}
	return strings.Join(slices.Repeat([]string{"(?i:" + strings.Join(words, "|") + ")"}, len(words)), ".*")
}

// logQuery reads the page's form.
func (r *request) logQuery(module string) (api.ResourceLogsIn, error) {
	in := api.ResourceLogsIn{Module: module, Within: logCommandSeconds, Tail: logTailLines, Previous: r.Query("previous") != ""}
	in.Resource = r.Query("process")
	in.Grep = wordsPattern(r.Query("q"))
	if since := r.Query("since"); since != "" {
		period, err := time.ParseDuration(since)
		if err != nil || period <= 0 {
			return in, &api.Error{Code: api.CodeInvalidInput, Message: "since must be a period, such as 24h"}
		}
		in.Since = time.Now().Add(-period).UTC()
	}
	if in.IsSearch() {
		in.Tail = maxLogLines + 1 // one more shows that there are more
	}
	return in, nil
}

// poll collects the responses that have arrived, and asks idle nodes for more. It waits up to timeout for them.
func (f *logFollower) poll(r *request, nodes []string, timeout time.Duration) error {
	if !r.Can(api.ResourceLogs.Action) { // also withdraws the lines that were already collected
		return r.forbidden(api.ResourceLogs.Action)
	}
	if err := f.collect(r, 0); err != nil {
		return err
	}
	for _, node := range nodes {
		if err := f.request(r, node); err != nil {
			return err
		}
	}
	if timeout == 0 {
		return nil
	}
	return f.collect(r, timeout)
}

func (f *logFollower) request(r *request, node string) error {
	cursors, resumed := f.cursors[node]
	ended := f.query.Previous || f.stopped[node]
	if f.pending[node] != "" || (resumed && ended) || time.Now().Before(f.retryAt[node]) {
		return nil
	}
	in := f.query
	in.Node = node
	if resumed {
		in.Wait, in.Cursors = followWaitSeconds, map[string]map[string]string{node: cursors}
	}
	out, err := call(r, api.ResourceLogs, in)
	if api.HasCode(err, api.CodeNotFound) || api.HasCode(err, api.CodeUnsupported) || api.HasCode(err, api.CodeConflict) {
		f.fail(node, err.Error())
		return nil
	}
	if err != nil {
		return err
	}
	for _, former := range out.Unsearched {
		f.Missing[former] = "its lines are missing, because the module no longer runs there"
	}
	for _, c := range out.Commands {
		f.pending[node] = c.ID
	}
	if !resumed && f.Notes[node] == "" {
		f.Notes[node] = "waiting for the node to respond"
	}
	return nil
}

func (f *logFollower) fail(node, message string) {
	f.Notes[node], f.retryAt[node] = message, time.Now().Add(followWaitSeconds*time.Second)
}

// collect appends the lines of the finished requests, after waiting up to timeout for all to finish.
func (f *logFollower) collect(r *request, timeout time.Duration) error {
	if len(f.pending) == 0 {
		return nil
	}
	commands, err := r.awaitCommands(slices.Sorted(maps.Values(f.pending)), timeout)
	if err != nil {
		return err
	}
	clear(f.pending)
	var logs [][]logmerge.Line
	for _, c := range commands {
		if c.Ended {
			logs = append(logs, f.readResponse(c)...)
			continue
		}
		if f.pending[c.Node] = c.ID; c.Note != "" {
			f.Notes[c.Node] = c.Note
		}
	}
	for _, line := range logmerge.Merge(logs...) {
		f.numbered++
		f.Lines = append(f.Lines, logLine{line, f.numbered})
	}
	f.Lines = f.Lines[max(0, len(f.Lines)-maxLogLines):]
	return nil
}

func (f *logFollower) readResponse(c api.Command) (logs [][]logmerge.Line) {
	if c.State != command.StateSucceeded {
		f.fail(c.Node, cmp.Or(c.Message, c.State))
		return nil
	}
	var out command.LogsOut
	if err := json.Unmarshal(c.Result, &out); err != nil {
		f.fail(c.Node, fmt.Sprintf("cannot decode the node's response: %v", err))
		return nil
	}
	delete(f.Notes, c.Node)
	f.cursors[c.Node] = command.Cursors{}
	for _, log := range out.Resources {
		f.cursors[c.Node][log.Resource] = log.Cursor
		if out.Archived && log.Cut {
			log.Note = strings.TrimSuffix("earlier lines did not fit, so narrow the search; "+log.Note, "; ")
		}
		if out.Archived && log.Note != "" {
			f.Missing[c.Node+" "+log.Resource] = log.Note
		} else if log.Note != "" {
			f.Notes[c.Node] = log.Resource + ": " + log.Note
		}
		logs = append(logs, logmerge.WithReleases(logmerge.Split(c.Node, log.Resource, log.Text, log.LineTimes()), log.Releases))
	}
	return logs
}

// awaitCommands returns the states of host commands once all have ended, or after timeout.
func (r *request) awaitCommands(ids []string, timeout time.Duration) ([]api.Command, error) {
	out, err := call(r, api.CommandWatch, api.CommandWatchIn{IDs: ids})
	waiting, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	for err == nil && waiting.Err() == nil && slices.ContainsFunc(out.Commands, func(c api.Command) bool { return !c.Ended }) {
		next, watchErr := api.CommandWatch.Do(waiting, r, api.CommandWatchIn{IDs: ids, Known: out.Known})
		if waiting.Err() == nil {
			out, err = next, watchErr
		}
	}
	return out.Commands, err
}
