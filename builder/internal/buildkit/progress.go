package buildkit

import (
	"context"
	"fmt"
	"strings"
	"syscall"

	"github.com/moby/buildkit/client"
	"github.com/opencontainers/go-digest"

	"github.com/mesh-control/mesh/builder/lines"
)

// maxTail is how many bytes of a step's output are retained to classify its failure.
const maxTail = 8 << 10

// progressLogger converts BuildKit's status stream to numbered log lines. Unlike BuildKit's own printer, it
// never emits a partial line. The caller needs whole lines to redact secrets.
type progressLogger struct {
	log   func(string)
	steps map[digest.Digest]*stepLog
}

type stepLog struct {
	number                int
	stdout, stderr        lines.Writer
	tail                  []byte
	started, done, failed bool
}

func newProgressLogger(log func(string)) *progressLogger {
	return &progressLogger{log: log, steps: map[digest.Digest]*stepLog{}}
}

func (p *progressLogger) logStatusUpdates(statuses <-chan *client.SolveStatus) {
	for status := range statuses {
		for _, vertex := range status.Vertexes {
			p.logStepStartAndEnd(vertex)
		}
		for _, output := range status.Logs {
			p.getOrCreateStepLog(output.Vertex).appendOutput(output)
		}
	}
	for _, step := range p.steps {
		step.stdout.Flush()
		step.stderr.Flush()
	}
}

func (p *progressLogger) getOrCreateStepLog(id digest.Digest) *stepLog {
	if p.steps[id] == nil {
		step := &stepLog{number: len(p.steps) + 1}
		step.stdout.Say = func(line string) { p.logStepLine(step, line) }
		step.stderr.Say = step.stdout.Say
		p.steps[id] = step
	}
	return p.steps[id]
}

func (p *progressLogger) logStepLine(step *stepLog, line string) {
	p.log(fmt.Sprintf("#%d %s", step.number, line))
}

func (p *progressLogger) logStepStartAndEnd(vertex *client.Vertex) {
	if vertex.Started == nil {
		return
	}
	step := p.getOrCreateStepLog(vertex.Digest)
	if !step.started {
		step.started = true
		p.logStepLine(step, vertex.Name)
	}
	step.failed = step.failed || (vertex.Error != "" && !strings.HasSuffix(vertex.Error, context.Canceled.Error()))
	if vertex.Completed == nil || vertex.Error != "" || step.done {
		return
	}
	step.done = true
	if vertex.Cached {
		p.logStepLine(step, "cached")
	} else {
		p.logStepLine(step, fmt.Sprintf("done in %.1fs", vertex.Completed.Sub(*vertex.Started).Seconds()))
	}
}

func (s *stepLog) appendOutput(output *client.VertexLog) {
	stream := &s.stdout
	if output.Stream == syscall.Stderr {
		stream = &s.stderr
	}
	_, _ = stream.Write(output.Data)
	s.tail = append(s.tail, output.Data...)
	s.tail = s.tail[max(len(s.tail)-maxTail, 0):]
}

func (p *progressLogger) outputOfFailedSteps() string {
	var output []byte
	for _, step := range p.steps {
		if step.failed {
			output = append(output, step.tail...)
		}
	}
	return string(output)
}
