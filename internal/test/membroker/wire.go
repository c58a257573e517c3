package membroker

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// The kinds of frames.
const (
	methodFrame    = 1
	headerFrame    = 2
	bodyFrame      = 3
	heartbeatFrame = 8
)

const (
	frameEnd      = 0xCE
	frameOverhead = 8
	maxFrame      = 128 << 10
)

// method identifies an AMQP method: its class in the upper half, and its number in the lower.
type method uint32

const (
	connectionStart   method = 10<<16 | 10
	connectionStartOK method = 10<<16 | 11
	connectionTune    method = 10<<16 | 30
	connectionTuneOK  method = 10<<16 | 31
	connectionOpen    method = 10<<16 | 40
	connectionOpenOK  method = 10<<16 | 41
	connectionClose   method = 10<<16 | 50
	connectionCloseOK method = 10<<16 | 51
	channelOpen       method = 20<<16 | 10
	channelOpenOK     method = 20<<16 | 11
	channelClose      method = 20<<16 | 40
	channelCloseOK    method = 20<<16 | 41
	exchangeDeclare   method = 40<<16 | 10
	exchangeDeclareOK method = 40<<16 | 11
	queueDeclare      method = 50<<16 | 10
	queueDeclareOK    method = 50<<16 | 11
	queueBind         method = 50<<16 | 20
	queueBindOK       method = 50<<16 | 21
	queueDelete       method = 50<<16 | 40
	queueDeleteOK     method = 50<<16 | 41
	queueUnbind       method = 50<<16 | 50
	queueUnbindOK     method = 50<<16 | 51
	basicQos          method = 60<<16 | 10
	basicQosOK        method = 60<<16 | 11
	basicConsume      method = 60<<16 | 20
	basicConsumeOK    method = 60<<16 | 21
	basicCancel       method = 60<<16 | 30
	basicPublish      method = 60<<16 | 40
	basicReturn       method = 60<<16 | 50
	basicDeliver      method = 60<<16 | 60
	basicAck          method = 60<<16 | 80
	basicReject       method = 60<<16 | 90
	confirmSelect     method = 85<<16 | 10
	confirmSelectOK   method = 85<<16 | 11
)

// exception is a reply code and its text. It ends a channel or a connection.
type exception struct {
	code uint16
	text string
}

func refused(format string, args ...any) *exception {
	return &exception{403, "ACCESS_REFUSED - " + fmt.Sprintf(format, args...)}
}

func notFound(kind, name string) *exception {
	return &exception{404, fmt.Sprintf("NOT_FOUND - no %s '%s' in vhost '/'", kind, name)}
}

func preconditionFailed(format string, args ...any) *exception {
	return &exception{406, "PRECONDITION_FAILED - " + fmt.Sprintf(format, args...)}
}

type frame struct {
	kind    byte
	channel uint16
	payload []byte
}

func readFrame(r io.Reader) (frame, error) {
	var head [7]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(head[3:])
	if size > maxFrame {
		return frame{}, fmt.Errorf("a frame has %d bytes, and the limit is %d", size, maxFrame)
	}
	rest := make([]byte, size+1)
	if _, err := io.ReadFull(r, rest); err != nil {
		return frame{}, err
	}
	return frame{head[0], binary.BigEndian.Uint16(head[1:]), rest[:size]}, nil
}

func (f frame) appendTo(out []byte) []byte {
	return append(out, encode(f.kind, f.channel, f.payload, byte(frameEnd))...)
}

// encode writes a string as a short string, a []byte as a long string or table, and numbers as they are.
func encode(values ...any) []byte {
	var out []byte
	for _, value := range values {
		switch value := value.(type) {
		case string:
			out = append(out, byte(min(len(value), 255)))
			out = append(out, value[:min(len(value), 255)]...)
		case []byte:
			out = binary.BigEndian.AppendUint32(out, uint32(len(value)))
			out = append(out, value...)
		default:
			out, _ = binary.Append(out, binary.BigEndian, value) // the callers pass only values of a fixed size
		}
	}
	return out
}

// decoder reads the fields of a frame. Past the end it returns zeros.
type decoder struct{ *bytes.Buffer }

func newDecoder(payload []byte) decoder { return decoder{bytes.NewBuffer(payload)} }

func (d decoder) number(size int) (n uint64) {
	for _, b := range d.Next(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (d decoder) shortString() string { return string(d.Next(int(d.number(1)))) }
func (d decoder) longString() []byte  { return d.Next(int(d.number(4))) }

// firstBit reads an octet of flags, and returns the first.
func (d decoder) firstBit() bool { return d.number(1)&1 != 0 }

// table returns the strings and integers of a table, and false if it has a type that package bus does not send.
func (d decoder) table() (map[string]any, bool) {
	values := map[string]any{}
	for entries := newDecoder(d.longString()); entries.Len() > 0; {
		name := entries.shortString()
		switch entries.number(1) {
		case 'S':
			values[name] = string(entries.longString())
		case 'l':
			values[name] = int64(entries.number(8))
		case 'F': // the client's capabilities
			entries.longString()
		default:
			return nil, false
		}
	}
	return values, true
}

// contentHeader holds a message's size and properties. Only those that the broker reads or changes are decoded.
type contentHeader struct {
	size   uint64
	flags  uint16
	before []byte // the encoded properties before the headers
	table  []byte // the entries of the headers
	after  []byte
	user   string
}

// The flags of the properties up to the user, in their order.
const (
	hasContentType = 1 << (15 - iota)
	hasContentEncoding
	hasHeaders
	hasDeliveryMode
	hasPriority
	hasCorrelationID
	hasReplyTo
	hasExpiration
	hasMessageID
	hasTimestamp
	hasType
	hasUserID
)

func parseContentHeader(payload []byte) contentHeader {
	d := newDecoder(payload)
	d.Next(4) // class and weight
	h := contentHeader{size: d.number(8), flags: uint16(d.number(2))}
	skip := func(flags ...uint16) {
		for _, flag := range flags {
			switch h.flags & flag {
			case 0:
			case hasDeliveryMode, hasPriority:
				d.Next(1)
			case hasTimestamp:
				d.Next(8)
			default:
				d.shortString()
			}
		}
	}
	properties := d.Bytes()
	skip(hasContentType, hasContentEncoding)
	h.before = properties[:len(properties)-d.Len()]
	if h.flags&hasHeaders != 0 {
		h.table = d.longString()
	}
	h.after = d.Bytes()
	skip(hasDeliveryMode, hasPriority, hasCorrelationID, hasReplyTo, hasExpiration, hasMessageID, hasTimestamp, hasType)
	if h.flags&hasUserID != 0 {
		h.user = d.shortString()
	}
	return h
}

// encode adds the header x-delivery-count to a message that was delivered before.
func (h contentHeader) encode(deliveries int64) []byte {
	flags, table := h.flags, h.table
	if deliveries > 0 {
		flags |= hasHeaders
		table = slices.Concat(table, encode("x-delivery-count", byte('l'), deliveries))
	}
	out := append(encode(uint16(basicDeliver>>16), uint16(0), h.size, flags), h.before...)
	if flags&hasHeaders != 0 {
		out = append(out, encode(table)...)
	}
	return append(out, h.after...)
}
