package membroker

import (
	"bufio"
	"crypto/tls"
	"slices"
	"strings"
	"time"
)

const (
	protocolHeader = "AMQP\x00\x00\x09\x01"
	maxChannels    = 2047
	// heartbeatInterval is well below the time after which package bus gives up a silent connection.
	heartbeatInterval = 3 * time.Second
)

type connection struct {
	broker *Broker
	socket *tls.Conn
	wake   chan struct{} // signals output; closed when the client is gone

	user, clientName string
	open, closing    bool
	channels         map[uint16]*channel
	output           []byte // unbounded, so that a slow client never blocks the broker
}

func newConnection(b *Broker, socket *tls.Conn) *connection {
	return &connection{broker: b, socket: socket, wake: make(chan struct{}, 1), channels: map[uint16]*channel{}}
}

// disconnect closes the socket without the TLS alert, which could block.
func (c *connection) disconnect() { _ = c.socket.NetConn().Close() }

func (c *connection) readFrames() {
	b := c.broker
	defer b.update(func() {
		c.stopServing()
		c.disconnect()
		close(c.wake)
		b.connections = slices.DeleteFunc(b.connections, func(other *connection) bool { return other == c })
	})
	in := bufio.NewReader(c.socket)
	if _, err := in.Discard(len(protocolHeader)); err != nil {
		return // such as a client that only reads the certificate
	}
	b.update(func() { c.send(0, connectionStart, byte(0), byte(9), []byte{}, []byte("PLAIN"), []byte("en_US")) })
	for {
		f, err := readFrame(in)
		if err != nil {
			return
		}
		b.update(func() { c.handle(f) })
	}
}

func (c *connection) writeFrames() {
	heartbeats := time.NewTicker(heartbeatInterval)
	defer heartbeats.Stop()
	for {
		var due bool
		select {
		case <-heartbeats.C:
			due = true
		case _, connected := <-c.wake:
			if !connected {
				return
			}
		}
		c.broker.mu.Lock()
		output := c.output
		c.output = nil
		if due && c.open {
			output = frame{kind: heartbeatFrame}.appendTo(output)
		}
		c.broker.mu.Unlock()
		if len(output) > 0 {
			_, _ = c.socket.Write(output) // readFrames notices a lost connection
		}
	}
}

func (c *connection) sendFrame(f frame) {
	c.output = f.appendTo(c.output)
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *connection) send(channel uint16, m method, fields ...any) {
	c.sendFrame(frame{methodFrame, channel, append(encode(m), encode(fields...)...)})
}

func (c *connection) handle(f frame) {
	if f.kind == heartbeatFrame {
		return
	}
	d := newDecoder(f.payload)
	var m method
	if f.kind == methodFrame {
		m = method(d.number(4))
	}
	switch ch := c.channels[f.channel]; {
	case m == connectionClose:
		c.stopServing()
		c.send(0, connectionCloseOK)
	case m == connectionCloseOK:
		c.disconnect()
	case c.closing:
	case f.channel == 0:
		c.handshake(m, d)
	case m == channelOpen && c.open:
		c.channels[f.channel] = &channel{connection: c, id: f.channel, unacknowledged: map[uint64]*message{}}
		c.send(f.channel, channelOpenOK, []byte{})
	case m == channelClose: // also if it has crossed the broker's own
		if ch != nil {
			ch.close()
		}
		c.send(f.channel, channelCloseOK)
	case ch == nil: // the broker has closed it
	case f.kind == methodFrame:
		ch.closeOnException(m, ch.call(m, d))
	default:
		ch.closeOnException(basicPublish, ch.receiveContent(f))
	}
}

func (c *connection) handshake(m method, d decoder) {
	switch m {
	case connectionStartOK:
		properties, _ := d.table()
		c.clientName, _ = properties["connection_name"].(string)
		d.shortString() // the mechanism, which is PLAIN
		user, password, _ := strings.Cut(strings.TrimPrefix(string(d.longString()), "\x00"), "\x00")
		if !c.broker.accounts[user].accepts(password) {
			c.close(refused("Login was refused using authentication mechanism PLAIN"))
			return
		}
		c.user = user
		c.send(0, connectionTune, uint16(maxChannels), uint32(maxFrame), uint16(60))
	case connectionTuneOK:
	case connectionOpen:
		if a := c.broker.accounts[c.user]; a == nil || a.resources == nil {
			c.close(&exception{530, "NOT_ALLOWED - access to vhost '/' refused for user '" + c.user + "'"})
			return
		}
		c.open = true
		c.send(0, connectionOpenOK, "")
	default:
		c.close(c.broker.notImplemented(m))
	}
}

// close tells the client why its connection ends. The socket stays open for the confirmation.
func (c *connection) close(e *exception) {
	c.stopServing()
	c.send(0, connectionClose, e.code, e.text, method(0))
}

func (c *connection) stopServing() {
	c.open = false
	c.closing = true
	for _, ch := range c.channels {
		ch.close()
	}
}

func (b *Broker) notImplemented(m method) *exception {
	b.t.Errorf("membroker does not implement this use of AMQP method %d.%d: add it, or use testenv.CleanBroker", m>>16, m&0xFFFF)
	return &exception{540, "NOT_IMPLEMENTED"}
}
