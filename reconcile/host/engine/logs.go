package engine

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
)

// Logs calls onLine for each line of a container's log, in order, with the engine's timestamp. The since and
// tail parameters work like the flags of "docker logs"; zero values mean no limit.
func (e *Engine) Logs(ctx context.Context, id string, since time.Time, tail int, onLine func(at time.Time, line string)) error {
	return e.readLog(ctx, id, since, tailOptions(tail), onLine)
}

// CompleteLines is like [Engine.Logs], but omits a last line that has no newline yet.
func (e *Engine) CompleteLines(ctx context.Context, id string, tail int, onLine func(at time.Time, line string)) error {
	return e.assembleLog(ctx, id, tailOptions(tail), &lineAssembler{onLine: onLine}, &lineAssembler{onLine: onLine})
}

func tailOptions(tail int) client.ContainerLogsOptions {
	if tail > 0 {
		return client.ContainerLogsOptions{Tail: strconv.Itoa(tail)}
	}
	return client.ContainerLogsOptions{Tail: "all"}
}

// ListStarted returns only the IDs, names and labels of the containers that have all of the labels and have run. Unlike
// [Engine.List], it makes a single request.
func (e *Engine) ListStarted(ctx context.Context, labels map[string]string) (containers []Container, _ error) {
	found, err := engineread.List(ctx, e.cli.ContainerList, client.ContainerListOptions{All: true, Filters: labelFilters(labels)})
	if err != nil {
		return nil, wrapEngineError("list", "containers", err)
	}
	for _, item := range found.Items {
		if matchesLabels(item.Labels, labels) && item.State != "created" && len(item.Names) > 0 {
			containers = append(containers, Container{ID: item.ID, Name: strings.TrimPrefix(item.Names[0], "/"), Labels: item.Labels})
		}
	}
	return containers, nil
}

// LogsBetween is like [Engine.Logs] for the lines of one period. The caller could not select those itself, because
// Podman 4.3 reports only whole seconds.
func (e *Engine) LogsBetween(ctx context.Context, id string, since, until time.Time, onLine func(at time.Time, line string)) error {
	return e.readLog(ctx, id, since, client.ContainerLogsOptions{Tail: "all", Until: until.UTC().Format(time.RFC3339Nano)}, onLine)
}

func (e *Engine) readLog(ctx context.Context, id string, since time.Time, options client.ContainerLogsOptions, onLine func(time.Time, string)) error {
	if !since.IsZero() {
		options.Since = since.UTC().Format(time.RFC3339Nano)
	}
	stdout, stderr := &lineAssembler{onLine: onLine}, &lineAssembler{onLine: onLine}
	err := e.assembleLog(ctx, id, options, stdout, stderr)
	stdout.flushLine()
	stderr.flushLine()
	return err
}

func (e *Engine) assembleLog(ctx context.Context, id string, options client.ContainerLogsOptions, stdout, stderr *lineAssembler) error {
	options.ShowStdout, options.ShowStderr, options.Timestamps = true, true, true
	logs, err := e.openLog(ctx, id, options)
	if err != nil {
		return wrapEngineError("read the log of container", id, err)
	}
	defer logs.Close()
	return wrapEngineError("read the log of container", id, copyLog(stdout, stderr, logs))
}

func (e *Engine) openLog(ctx context.Context, id string, options client.ContainerLogsOptions) (io.ReadCloser, error) {
	return engineread.Log(ctx, func() (io.ReadCloser, error) { return e.cli.ContainerLogs(ctx, id, options) })
}

// copyLog copies a container's log stream, with one Write per frame of Docker's multiplexed format. A
// container with a TTY has a raw stream instead, which is copied with one Write per line.
func copyLog(stdout, stderr io.Writer, log io.Reader) error {
	in := bufio.NewReader(log)
	if header, _ := in.Peek(4); len(header) == 4 && string(header[1:]) == "\x00\x00\x00" {
		_, err := stdcopy.StdCopy(stdout, stderr, in)
		return err
	}
	for {
		line, err := in.ReadSlice('\n')
		if len(line) > 0 {
			if _, err := stdout.Write(bytes.Replace(line, []byte("\r\n"), []byte("\n"), 1)); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
}

// maxLineBytes is the length to which a very long log line is cut. The end of the line is kept.
const maxLineBytes = 1 << 20

// lineAssembler reassembles long log lines, which engines split into separately timestamped parts. Each Write
// must contain one part.
type lineAssembler struct {
	onLine func(at time.Time, line string)
	at     time.Time
	line   []byte
	open   bool
}

func (f *lineAssembler) Write(part []byte) (int, error) {
	stamp, text, _ := bytes.Cut(part, []byte(" "))
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		text = part
	}
	if !f.open {
		f.at, f.open = at, true
	}
	f.line = append(f.line, text...)
	if bytes.HasSuffix(text, []byte("\n")) {
		f.line = f.line[:len(f.line)-1]
		f.flushLine()
	} else if len(f.line) > 2*maxLineBytes {
		f.line = append(f.line[:0], f.line[len(f.line)-maxLineBytes:]...)
	}
	return len(part), nil
}

func (f *lineAssembler) flushLine() {
	if f.open {
		f.onLine(f.at, string(f.line))
	}
	f.line, f.open = f.line[:0], false
}

// About returns text for a support bundle: the engine's version and the containers that have the given
// labels.
func (e *Engine) About(ctx context.Context, labels map[string]string) (string, error) {
	version, err := e.cli.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return "", wrapEngineError("get", "engine version", err)
	}
	found, err := engineread.List(ctx, e.cli.ContainerList, client.ContainerListOptions{All: true})
	if err != nil {
		return "", wrapEngineError("list", "containers", err)
	}
	text := fmt.Sprintf("version %s, API %s, %s/%s\n\n", version.Version, version.APIVersion, version.Os, version.Arch)
	for _, c := range found.Items {
		if matchesLabels(c.Labels, labels) { // do not disclose unrelated containers
			text += fmt.Sprintf("%.12s %v %s %s\n", c.ID, c.Names, c.Image, c.Status)
		}
	}
	return text, nil
}
