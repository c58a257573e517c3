package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/mattn/go-shellwords"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard/screen"
)

const (
	maxTerminalMessage  = 1 << 20 // also limits a paste
	terminalFramePause  = 25 * time.Millisecond
	terminalOpenTimeout = 10 * time.Second // for the browser's first message
	terminalNodeSeconds = 60               // how long a terminal waits for an unreachable node
)

// defaultShell prefers bash, because Debian's sh cannot edit a line.
var defaultShell = []string{"sh", "-c", "if command -v bash >/dev/null; then exec bash; fi; exec sh"}

// terminalTarget is the browser's first message. It is not part of the URL, because a command may contain a password.
type terminalTarget struct {
	terminalSize
	Node     string `json:"node"`
	Resource string `json:"resource"`
	Console  bool   `json:"console"` // open a VM's serial console
	Command  string `json:"command"` // for a container; empty for a shell
}

type terminalSize struct {
	Rows    int `json:"rows"`
	Columns int `json:"columns"`
}

// terminalEvent is each further message from the browser. One field is set.
type terminalEvent struct {
	Key   *screen.Key   `json:"key"`
	Text  string        `json:"text"`
	Paste string        `json:"paste"`
	Size  *terminalSize `json:"size"`
}

// terminalUpdate is a message to the browser.
type terminalUpdate struct {
	State   string        `json:"state,omitempty"` // waiting, connected, exited or failed
	Message string        `json:"message,omitempty"`
	Frame   *screen.Frame `json:"frame,omitempty"`
}

var errTerminalOrigin = &api.Error{
	Code: api.CodeForbidden, Message: "this terminal was opened from another site",
	Remedy: "open it in the dashboard; a proxy in front of the dashboard must preserve the Host header",
}

// isOwnOrigin reports whether one of the dashboard's pages sent a WebSocket handshake. The handshake is a GET, which
// [http.CrossOriginProtection] allows from any site. Only `mesh dashboard --local` serves pages without TLS.
func isOwnOrigin(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || !strings.EqualFold(origin.Host, r.Host) {
		return false
	}
	isLoopback := origin.Hostname() == "127.0.0.1" || origin.Hostname() == "localhost"
	return origin.Scheme == "https" || (origin.Scheme == "http" && isLoopback)
}

// serveTerminalSocket joins a browser to a stream. It checks no permission itself: the API method of `mesh exec` or
// `mesh console` authorises and audits the stream, which ends when the session or the permission does. Errors travel
// through the socket, because a browser hides the response to a failed handshake.
func (r *request) serveTerminalSocket(w http.ResponseWriter) error {
	if !isOwnOrigin(r.http) {
		return errTerminalOrigin
	}
	socket, err := websocket.Accept(w, r.http, nil)
	if err != nil {
		return nil //nolint:nilerr // Accept has responded
	}
	socket.SetReadLimit(maxTerminalMessage)
	t := &terminal{request: r, socket: socket, input: newInputQueue(), resized: make(chan struct{}, 1)}
	defer t.readers.Wait()
	defer socket.Close(websocket.StatusNormalClosure, "")
	_ = t.send(t.describeEnd(t.run())) // fails only if the browser has left
	return nil
}

// terminal is the connection between one browser and one program.
type terminal struct {
	*request
	socket  *websocket.Conn
	screen  *screen.Screen
	input   *inputQueue
	resized chan struct{}
	readers sync.WaitGroup // end when the socket closes
}

var errBrowserLeft = stream.Errorf(command.Interrupted, "the connection to the browser was lost")

// run returns the program's exit code.
func (t *terminal) run() (int, error) {
	var target terminalTarget
	opening, stopOpening := context.WithTimeout(t.ctx, terminalOpenTimeout)
	defer stopOpening()
	if err := wsjson.Read(opening, t.socket, &target); err != nil {
		return 0, errBrowserLeft
	}
	conn, err := t.dial(target)
	if err != nil {
		return 0, err
	}
	t.screen = screen.New(target.Rows, target.Columns, t.input) // takes megabytes, so it comes after the stream's limits
	defer t.screen.Close()
	defer t.input.close()
	ctx, end := context.WithCancelCause(t.ctx)
	defer end(nil)
	t.readers.Go(func() { end(t.receive()) })
	t.readers.Go(func() { end(t.ping(ctx)) })

	session, err := stream.Open(ctx, conn, func(note string) {
		_ = t.send(terminalUpdate{State: "waiting", Message: "Waiting for " + note}) // receive detects a lost browser
	})
	if err != nil {
		return 0, err
	}
	defer session.Close()
	if err := t.send(terminalUpdate{State: "connected"}); err != nil {
		return 0, err
	}
	var updating sync.WaitGroup
	updating.Go(func() { end(t.sendFrames(ctx)) })
	updating.Go(func() { t.forwardSize(ctx, session) })
	code, err := session.Exec(ctx, t.size(), t.input, t.screen, t.screen)
	end(nil)
	updating.Wait()
	return code, errors.Join(err, t.sendFrame())
}

func (t *terminal) dial(to terminalTarget) (net.Conn, error) {
	target := api.Target{Module: t.module(), Node: to.Node, Resource: to.Resource, Within: terminalNodeSeconds}
	path, in := api.TunnelConsole.Path(), any(api.VMTarget{Target: target})
	if !to.Console {
		words, err := parseTerminalCommand(to.Command)
		if err != nil {
			return nil, err
		}
		path, in = api.TunnelExec.Path(), api.TunnelExecIn{Target: target, Command: words, Terminal: screen.Term}
	}
	calling, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), callTimeout)
	defer cancel()
	return t.Streams.Dial(calling, t.Host, path, in, func(ctx context.Context) (extension.Caller, error) {
		return t.SignIn.Authenticate(t.http.WithContext(ctx))
	})
}

func parseTerminalCommand(line string) ([]string, error) {
	parser := &shellwords.Parser{}
	words, err := parser.Parse(line)
	switch {
	case err != nil || parser.Position >= 0:
		return nil, &api.Error{
			Code: api.CodeInvalidInput, Message: "the command has an unclosed quote or a shell operator", Remedy: "leave it empty for a shell, and type it there",
		}
	case len(words) == 0:
		return defaultShell, nil
	}
	return words, nil
}

// receive applies the browser's events until one fails. It never waits for the program, so it notices a closed socket.
func (t *terminal) receive() (err error) {
	for err == nil {
		var event terminalEvent
		switch { // cancelling a read would close the socket before the browser has learned why
		case wsjson.Read(t.ctx, t.socket, &event) != nil:
			err = errBrowserLeft
		case event.Key != nil:
			err = t.screen.Press(*event.Key)
		case event.Paste != "":
			err = t.screen.Paste(event.Paste)
		case event.Size != nil:
			err = t.screen.Resize(event.Size.Rows, event.Size.Columns)
			wake(t.resized)
		default:
			err = t.screen.Type(event.Text)
		}
	}
	return err
}

// ping stops proxies from closing a quiet socket, and detects a browser that has vanished.
func (t *terminal) ping(ctx context.Context) error {
	for backoff.Sleep(ctx, heartbeatInterval) {
		waiting, cancel := context.WithTimeout(t.ctx, streamWriteTimeout)
		err := t.socket.Ping(waiting)
		cancel()
		if err != nil {
			return errBrowserLeft
		}
	}
	return nil
}

func (t *terminal) size() stream.Size {
	rows, columns := t.screen.Size()
	return stream.Size{Rows: uint16(rows), Columns: uint16(columns)}
}

func (t *terminal) forwardSize(ctx context.Context, session *stream.Session) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.resized:
			_ = session.Resize(ctx, t.size()) // Exec reports a broken stream
		}
	}
}

// sendFrames sends the screen's changes until ctx is done. A slow browser gets fewer frames, and does not delay the program.
func (t *terminal) sendFrames(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.screen.Changed():
		}
		started := time.Now()
		if err := t.sendFrame(); err != nil {
			return err
		}
		backoff.Sleep(ctx, max(terminalFramePause, min(renderCostFactor*time.Since(started), time.Second/4)))
	}
}

func (t *terminal) sendFrame() error {
	frame, err := t.screen.Frame()
	if err != nil {
		return err
	}
	return t.send(terminalUpdate{Frame: &frame})
}

func (t *terminal) send(update terminalUpdate) error {
	ctx, cancel := context.WithTimeout(t.ctx, streamWriteTimeout)
	defer cancel()
	if wsjson.Write(ctx, t.socket, update) != nil {
		return errBrowserLeft
	}
	return nil
}

// The exit codes with which shells and container engines report what happened to a program.
const exitNotExecutable, exitNotFound, exitKilled = 126, 127, 137

func (t *terminal) describeEnd(code int, err error) terminalUpdate {
	failure, isStreamFailure := errors.AsType[*stream.Error](err)
	switch {
	case isStreamFailure:
		return terminalUpdate{State: "failed", Message: failure.Message}
	case errors.Is(err, context.Canceled):
		return terminalUpdate{State: "failed", Message: errBrowserLeft.Error()}
	case err != nil:
		explained := t.explain(err)
		return terminalUpdate{State: "failed", Message: strings.TrimSuffix(explained.Message+"; "+explained.Remedy, "; ")}
	}
	message := fmt.Sprintf("Exited with code %d.", code)
	switch code {
	case exitNotExecutable, exitNotFound:
		message += " If the image has no shell, enter a command that it has."
	case exitKilled:
		message += " The container may have been stopped or replaced."
	}
	return terminalUpdate{State: "exited", Message: message}
}
