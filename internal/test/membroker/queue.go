package membroker

import (
	"slices"
	"strings"
)

type queue struct {
	arguments      map[string]any
	bindings       map[binding]bool
	ready          []*message
	unacknowledged int
	consumers      []*channel // the next in turn is first
}

type binding struct{ exchange, pattern string }

type message struct {
	exchange, key string
	header        contentHeader
	body          []byte
	queue         *queue
	deliveries    int64
}

// areImplemented reports whether a queue with these arguments behaves as in RabbitMQ, for the length of a test.
func areImplemented(arguments map[string]any) bool {
	for name, value := range arguments {
		switch name {
		case "x-queue-type", "x-delivery-limit", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-dead-letter-strategy",
			"x-max-length", "x-expires":
		case "x-overflow":
			if value != "drop-head" && arguments["x-max-length"] != nil {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// update runs change under the broker's lock, and then delivers the messages that have become deliverable.
func (b *Broker) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
	for _, q := range b.queues {
		q.dispatch()
	}
}

// dispatch gives the ready messages to the consumers in turn. The limit of the length applies to the rest.
func (q *queue) dispatch() {
	for len(q.ready) > 0 {
		i := slices.IndexFunc(q.consumers, (*channel).hasRoom)
		if i < 0 {
			break
		}
		consumer := q.consumers[i]
		q.consumers = append(slices.Delete(q.consumers, i, i+1), consumer)
		consumer.deliver(q.ready[0])
		q.ready = q.ready[1:]
	}
	if limit, ok := q.arguments["x-max-length"].(int64); ok && len(q.ready) > int(limit) {
		q.ready = q.ready[len(q.ready)-int(limit):]
	}
}

// route adds a copy of m to each queue with a matching binding, and reports whether there was one.
func (b *Broker) route(m message) (routed bool) {
	words := strings.Split(m.key, ".")
	for _, q := range b.queues {
		for to := range q.bindings {
			if to.exchange == m.exchange && matchesTopic(strings.Split(to.pattern, "."), words) {
				copied := m
				copied.queue = q
				q.ready = append(q.ready, &copied)
				routed = true
				break
			}
		}
	}
	return routed
}

// matchesTopic compares the words of a routing key with those of a pattern, where * is one word and # is any number.
func matchesTopic(pattern, words []string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return matchesTopic(pattern[1:], words) || (len(words) > 0 && matchesTopic(pattern, words[1:]))
	case len(words) == 0:
		return false
	}
	return (pattern[0] == "*" || pattern[0] == words[0]) && matchesTopic(pattern[1:], words[1:])
}

func (b *Broker) requeue(m *message) {
	if limit, ok := m.queue.arguments["x-delivery-limit"].(int64); ok && m.deliveries > limit {
		b.deadLetter(m)
		return
	}
	m.queue.ready = slices.Insert(m.queue.ready, 0, m)
}

// deadLetter passes a message on if its queue has an exchange for that, and otherwise drops it.
func (b *Broker) deadLetter(m *message) {
	exchange, ok := m.queue.arguments["x-dead-letter-exchange"].(string)
	if !ok {
		return
	}
	key, ok := m.queue.arguments["x-dead-letter-routing-key"].(string)
	if !ok {
		key = m.key
	}
	b.route(message{exchange: exchange, key: key, header: m.header, body: m.body})
}
