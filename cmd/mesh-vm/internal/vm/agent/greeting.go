//go:build linux

package agent

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"time"
)

const (
	greetingPrefix = "mesh-agent/1 "
	// greetingTimeout is how long the agent waits for the echo. The first greeting after a reboot only ends the old session.
	greetingTimeout = 5 * time.Second
	maxSkippedBytes = 1 << 20
	reconnectDelay  = 500 * time.Millisecond
)

// greet is the agent's half of the handshake. It returns the connection for the session.
func greet(port net.Conn) (net.Conn, error) {
	greeting := greetingPrefix + rand.Text() + "\n"
	if err := port.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return nil, err
	}
	if _, err := io.WriteString(port, "\n"+greeting); err != nil {
		return nil, err
	}
	input := bufio.NewReader(port)
	if _, err := findLine(input, greeting); err != nil {
		return nil, err
	}
	return bufferedConn{port, input}, port.SetDeadline(time.Time{})
}

// echoGreeting is the supervisor's half of the handshake.
func echoGreeting(port net.Conn) (net.Conn, error) {
	input := bufio.NewReader(port)
	greeting, err := findLine(input, greetingPrefix)
	if err != nil {
		return nil, err
	}
	_, err = io.WriteString(port, "\n"+greeting)
	return bufferedConn{port, input}, err
}

// findLine skips input until a line has the prefix.
func findLine(input *bufio.Reader, prefix string) (string, error) {
	for skipped := 0; skipped < maxSkippedBytes; {
		line, err := input.ReadSlice('\n')
		switch skipped += len(line); {
		case errors.Is(err, bufio.ErrBufferFull):
		case err != nil:
			return "", err
		case bytes.HasPrefix(line, []byte(prefix)):
			return string(line), nil
		}
	}
	return "", errors.New("received no greeting")
}

type bufferedConn struct {
	net.Conn
	input *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.input.Read(p) }
