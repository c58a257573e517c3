package membroker

import (
	"maps"
	"slices"
)

// channel has at most one consumer, as in package bus.
type channel struct {
	connection *connection
	id         uint16

	confirms  bool
	published uint64
	incoming  *message // its content has not arrived completely
	mandatory bool

	consumerTag    string
	prefetch       int // 0 is no limit
	delivered      uint64
	unacknowledged map[uint64]*message // by delivery tag
}

func (ch *channel) send(m method, fields ...any) { ch.connection.send(ch.id, m, fields...) }

func (ch *channel) sendContent(m *message) {
	ch.connection.sendFrame(frame{headerFrame, ch.id, m.header.encode(m.deliveries)})
	for part := range slices.Chunk(m.body, maxFrame-frameOverhead) {
		ch.connection.sendFrame(frame{bodyFrame, ch.id, part})
	}
}

// account returns the client's account, or nil if it has been deleted.
func (ch *channel) account() *account { return ch.connection.broker.accounts[ch.connection.user] }

func (ch *channel) closeOnException(cause method, e *exception) {
	if e != nil {
		ch.close()
		ch.send(channelClose, e.code, e.text, cause)
	}
}

// close ends the subscription, and requeues the unacknowledged messages in their order.
func (ch *channel) close() {
	b := ch.connection.broker
	delete(ch.connection.channels, ch.id)
	for _, q := range b.queues {
		q.consumers = slices.DeleteFunc(q.consumers, func(other *channel) bool { return other == ch })
	}
	for _, tag := range slices.Backward(slices.Sorted(maps.Keys(ch.unacknowledged))) {
		b.requeue(ch.settle(tag))
	}
}

// settle removes a message from the unacknowledged ones, and returns it.
func (ch *channel) settle(tag uint64) *message {
	m := ch.unacknowledged[tag]
	delete(ch.unacknowledged, tag)
	m.queue.unacknowledged--
	return m
}

func (ch *channel) call(m method, d decoder) *exception {
	switch m {
	case confirmSelect:
		ch.confirms = true
		ch.send(confirmSelectOK)
		return nil
	case basicQos:
		d.Next(4) // the limit in bytes
		ch.prefetch = int(d.number(2))
		ch.send(basicQosOK)
		return nil
	case basicAck, basicReject:
		return ch.acknowledge(m, d)
	}
	d.Next(2) // reserved
	name := d.shortString()
	switch m {
	case exchangeDeclare:
		return ch.declareExchange(name, d)
	case queueDeclare:
		return ch.declareQueue(name, d)
	case queueBind, queueUnbind:
		return ch.bind(m, name, d)
	case queueDelete:
		return ch.deleteQueue(name)
	case basicConsume:
		return ch.consume(name, d)
	case basicPublish:
		ch.incoming = &message{exchange: name, key: d.shortString()}
		ch.mandatory = d.firstBit()
		return nil
	}
	return ch.connection.broker.notImplemented(m)
}

func (ch *channel) acknowledge(m method, d decoder) *exception {
	b := ch.connection.broker
	tag := d.number(8)
	flag := d.firstBit() // "multiple" for an acknowledgement, and "requeue" for a rejection
	switch {
	case m == basicAck && flag:
		return b.notImplemented(m)
	case ch.unacknowledged[tag] == nil:
		return preconditionFailed("unknown delivery tag %d", tag)
	case m == basicAck:
		ch.settle(tag)
	case flag:
		b.requeue(ch.settle(tag))
	default:
		b.deadLetter(ch.settle(tag))
	}
	return nil
}

func (ch *channel) declareExchange(name string, d decoder) *exception {
	b := ch.connection.broker
	if d.shortString() != "topic" {
		return b.notImplemented(exchangeDeclare)
	}
	if e := ch.account().check(configure, name); e != nil {
		return e
	}
	b.exchanges[name] = true
	ch.send(exchangeDeclareOK)
	return nil
}

func (ch *channel) declareQueue(name string, d decoder) *exception {
	b := ch.connection.broker
	if passive := d.firstBit(); !passive {
		arguments, ok := d.table()
		if !ok || !areImplemented(arguments) {
			return b.notImplemented(queueDeclare)
		}
		if e := ch.account().check(configure, name); e != nil {
			return e
		}
		if b.queues[name] == nil {
			b.queues[name] = &queue{arguments: arguments, bindings: map[binding]bool{}}
		}
		if !maps.Equal(b.queues[name].arguments, arguments) {
			return preconditionFailed("inequivalent arguments for queue '%s'", name)
		}
	}
	q := b.queues[name]
	if q == nil {
		return notFound("queue", name)
	}
	ch.send(queueDeclareOK, name, uint32(len(q.ready)), uint32(len(q.consumers)))
	return nil
}

func (ch *channel) bind(m method, name string, d decoder) *exception {
	b := ch.connection.broker
	to := binding{exchange: d.shortString(), pattern: d.shortString()}
	if e := ch.account().check(write, name); e != nil {
		return e
	}
	if e := ch.account().checkTopic(read, to.exchange, to.pattern); e != nil {
		return e
	}
	switch q := b.queues[name]; {
	case m == queueUnbind:
		if q != nil {
			delete(q.bindings, to)
		}
		ch.send(queueUnbindOK)
	case !b.exchanges[to.exchange]:
		return notFound("exchange", to.exchange)
	case q == nil:
		return notFound("queue", name)
	default:
		q.bindings[to] = true
		ch.send(queueBindOK)
	}
	return nil
}

func (ch *channel) deleteQueue(name string) *exception {
	b := ch.connection.broker
	if e := ch.account().check(configure, name); e != nil {
		return e
	}
	var lost int
	if q := b.queues[name]; q != nil {
		lost = len(q.ready)
		for _, consumer := range q.consumers {
			consumer.send(basicCancel, consumer.consumerTag, true)
		}
		q.arguments = nil // its unacknowledged messages do not become dead letters
		delete(b.queues, name)
	}
	ch.send(queueDeleteOK, uint32(lost))
	return nil
}

func (ch *channel) consume(name string, d decoder) *exception {
	b := ch.connection.broker
	tag := d.shortString()
	if options := d.number(1); options != 0 || ch.consumerTag != "" {
		return b.notImplemented(basicConsume)
	}
	if e := ch.account().check(read, name); e != nil {
		return e
	}
	q := b.queues[name]
	if q == nil {
		return notFound("queue", name)
	}
	ch.consumerTag = tag
	q.consumers = append(q.consumers, ch)
	ch.send(basicConsumeOK, tag)
	return nil
}

func (ch *channel) receiveContent(f frame) *exception {
	m := ch.incoming
	if m == nil {
		return preconditionFailed("content without a message")
	}
	if f.kind == headerFrame {
		m.header = parseContentHeader(f.payload)
	} else {
		m.body = append(m.body, f.payload...)
	}
	if uint64(len(m.body)) < m.header.size {
		return nil
	}
	ch.incoming = nil
	return ch.publish(m)
}

func (ch *channel) publish(m *message) *exception {
	b := ch.connection.broker
	if m.exchange == "" {
		return b.notImplemented(basicPublish)
	}
	if e := ch.account().checkTopic(write, m.exchange, m.key); e != nil {
		return e
	}
	if !b.exchanges[m.exchange] {
		return notFound("exchange", m.exchange)
	}
	if m.header.user != "" && m.header.user != ch.connection.user {
		return preconditionFailed("user_id property set to '%s' but authenticated user was '%s'", m.header.user, ch.connection.user)
	}
	if routed := b.route(*m); !routed && ch.mandatory {
		ch.send(basicReturn, uint16(312), "NO_ROUTE", m.exchange, m.key)
		ch.sendContent(m)
	}
	if ch.confirms {
		ch.published++
		ch.send(basicAck, ch.published, false)
	}
	return nil
}

func (ch *channel) hasRoom() bool { return ch.prefetch == 0 || len(ch.unacknowledged) < ch.prefetch }

func (ch *channel) deliver(m *message) {
	ch.delivered++
	ch.unacknowledged[ch.delivered] = m
	m.queue.unacknowledged++
	ch.send(basicDeliver, ch.consumerTag, ch.delivered, m.deliveries > 0, m.exchange, m.key)
	ch.sendContent(m)
	m.deliveries++
}
