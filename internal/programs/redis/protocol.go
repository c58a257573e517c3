package redis

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
)

// Limits for the commands of a client that has not logged in.
const (
	maxArguments     = 16
	maxArgumentBytes = 4096
)

var errProtocol = errors.New("protocol error")

func readLine(r *bufio.Reader) (string, error) {
	line, err := r.ReadSlice('\n') // fails if the line exceeds the buffer
	return strings.TrimRight(string(line), "\r\n"), err
}

// parseLength parses a header such as "$5".
func parseLength(line, prefix string, limit int) (int, error) {
	digits, found := strings.CutPrefix(line, prefix)
	n, err := strconv.Atoi(digits)
	if !found || err != nil || n < 0 || n > limit {
		return 0, errProtocol
	}
	return n, nil
}

// readCommand reads a short command, as an array or inline.
func readCommand(r *bufio.Reader) ([]string, error) {
	line, err := readLine(r)
	if err != nil || !strings.HasPrefix(line, "*") {
		return strings.Fields(line), err
	}
	count, err := parseLength(line, "*", maxArguments)
	if err != nil {
		return nil, err
	}
	command := make([]string, count)
	for i := range command {
		if line, err = readLine(r); err != nil {
			return nil, err
		}
		length, err := parseLength(line, "$", maxArgumentBytes)
		if err != nil {
			return nil, err
		}
		argument := make([]byte, length+len("\r\n"))
		if _, err := io.ReadFull(r, argument); err != nil {
			return nil, err
		}
		command[i] = string(argument[:length])
	}
	return command, nil
}

func writeCommand(w io.Writer, command ...string) error {
	text := fmt.Appendf(nil, "*%d\r\n", len(command))
	for _, argument := range command {
		text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(argument), argument)
	}
	_, err := w.Write(text)
	return err
}

// adminConn is the administrator's connection to one server.
type adminConn struct {
	net.Conn
	reader *bufio.Reader
}

// do sends a command, and returns the first line of the reply. It skips the empty lines that precede a replica's snapshot.
func (c adminConn) do(command ...string) (reply string, err error) {
	for err = writeCommand(c, command...); err == nil && reply == ""; {
		reply, err = readLine(c.reader)
	}
	if message, failed := strings.CutPrefix(reply, "-"); failed {
		err = errors.New(message)
	}
	if err != nil {
		return "", fmt.Errorf("redis command %s: %w", command[0], err)
	}
	return reply, nil
}
