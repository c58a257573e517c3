package remote

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// retryAfter allows for a reboot, but stays below the rate of failed logins at which servers ban a client.
const retryAfter = 45 * time.Second

// Forwarder forwards a local port to one on a server's loopback interface. One ssh process carries all connections, and
// ends at the latest with this process, which closes its input.
type Forwarder struct {
	// Connect returns the server. It is called before each start of ssh.
	Connect func(context.Context) (*Host, error)
	Port    int

	mu      sync.Mutex
	address string
	ended   chan struct{}
	failure error
	tried   time.Time
}

// Address returns the local host:port, and starts ssh unless it is running. It repeats a recent failure without trying.
func (f *Forwarder) Address(ctx context.Context) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.ended:
		f.address = ""
	default:
	}
	if f.address == "" && (f.failure == nil || time.Since(f.tried) > retryAfter) {
		address, err := f.start(ctx)
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		f.address, f.failure, f.tried = address, err, time.Now()
	}
	return f.address, f.failure
}

func (f *Forwarder) start(ctx context.Context) (string, error) {
	host, err := f.Connect(ctx)
	if err != nil {
		return "", err
	}
	// ssh cannot choose a local port. If another program takes this one first, it fails the caller's certificate check.
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	address := free.Addr().String()
	free.Close()
	const ready = "mesh-forwarding"
	cmd := host.command(context.WithoutCancel(ctx), []string{"-L", fmt.Sprintf("%s:127.0.0.1:%d", address, f.Port)}, "echo "+ready+"; exec cat")
	var stderr bytes.Buffer
	output, stdout := io.Pipe()
	defer output.Close()
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	if _, err := cmd.StdinPipe(); err != nil { // cmd holds it open
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	ended := make(chan struct{})
	f.ended = ended
	go func() {
		_ = cmd.Wait() // stderr has the cause
		close(ended)
		stdout.Close()
	}()
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			text := strings.TrimSpace(stderr.String())
			if slices.Contains(host.options, batchMode) {
				text += " (ssh cannot prompt, because the input is not a terminal; load a key that has a passphrase with ssh-add)"
			}
			return "", fmt.Errorf("%s: %w: %s", host.Destination, ErrConnection, text[strings.LastIndex(text, "\n")+1:])
		}
		if strings.HasSuffix(line, ready+"\n") {
			return address, nil
		}
	}
}
