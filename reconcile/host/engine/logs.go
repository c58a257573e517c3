package engine

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"
)

// Logs gives each the lines that a container wrote, in order, with the engine's time of each:
// the last tail of them, or all when it is 0, and none that is older than since.
func (e *Engine) Logs(ctx context.Context, id string, since time.Time, tail int, each func(at time.Time, line string)) error {
	options := client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Tail: "all"}
	if tail > 0 {
		options.Tail = strconv.Itoa(tail)
	}
	if !since.IsZero() {
		options.Since = since.UTC().Format(time.RFC3339Nano)
	}
	logs, err := e.cli.ContainerLogs(ctx, id, options)
	if err != nil {
		return failed("read the log of container", id, err)
	}
	defer logs.Close()
	out, problems := &frames{each: each}, &frames{each: each}
	err = copyLog(out, problems, logs)
	out.end()
	problems.end()
	return failed("read the log of container", id, err)
}

// copyLog copies a log stream, one frame or line per write. The log of a container with a terminal has no frames.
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

// longestLine is how much of the end of a line is kept, in bytes.
const longestLine = 1 << 20

// frames puts lines together again: an engine keeps a long one in parts, each with a time of its own.
// It is written one part at a time.
type frames struct {
	each func(at time.Time, line string)
	at   time.Time
	line []byte
	open bool
}

func (f *frames) Write(part []byte) (int, error) {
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
		f.end()
	} else if len(f.line) > 2*longestLine {
		f.line = append(f.line[:0], f.line[len(f.line)-longestLine:]...)
	}
	return len(part), nil
}

func (f *frames) end() {
	if f.open {
		f.each(f.at, string(f.line))
	}
	f.line, f.open = f.line[:0], false
}

// About says which engine it is and which containers with the labels it holds, in lines.
func (e *Engine) About(ctx context.Context, labels map[string]string) (string, error) {
	version, err := e.cli.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return "", failed("ask", "the engine's version", err)
	}
	found, err := e.cli.ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return "", failed("list", "containers", err)
	}
	text := fmt.Sprintf("version %s, API %s, %s/%s\n\n", version.Version, version.APIVersion, version.Os, version.Arch)
	for _, c := range found.Items {
		if carries(c.Labels, labels) { // others' are nobody's business
			text += fmt.Sprintf("%.12s %v %s %s\n", c.ID, c.Names, c.Image, c.Status)
		}
	}
	return text, nil
}
