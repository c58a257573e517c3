//go:build linux

package vm

import (
	"encoding/json"
	"fmt"
	"net"
	"time"
)

// qmpTimeout limits one command. QEMU flushes the disk for some of them.
const qmpTimeout = time.Minute

// qmp is a connection to QEMU's monitor.
type qmp struct {
	net.Conn
	decoder *json.Decoder
}

type arguments = map[string]any

func dialQMP(socket string) (*qmp, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, fmt.Errorf("QEMU is not running yet: %w", err)
	}
	monitor := &qmp{conn, json.NewDecoder(conn)}
	if err := monitor.call("qmp_capabilities", nil, nil); err != nil {
		conn.Close()
		return nil, err
	}
	return monitor, nil
}

// call runs a command, and decodes its return value into result unless that is nil.
func (q *qmp) call(command string, args arguments, result any) error {
	_ = q.SetDeadline(time.Now().Add(qmpTimeout))
	err := json.NewEncoder(q).Encode(struct {
		Execute   string    `json:"execute"`
		Arguments arguments `json:"arguments,omitempty"`
	}{command, args})
	for err == nil { // skips the greeting and events
		var message struct {
			Return json.RawMessage
			Error  *struct{ Desc string }
		}
		switch err = q.decoder.Decode(&message); {
		case message.Error != nil:
			return fmt.Errorf("QEMU refused %s: %s", command, message.Error.Desc)
		case message.Return != nil && result != nil:
			return json.Unmarshal(message.Return, result)
		case message.Return != nil:
			return nil
		}
	}
	return fmt.Errorf("send %s to QEMU: %w", command, err)
}
