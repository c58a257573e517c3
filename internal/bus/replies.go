package bus

import (
	"context"
	"sync"
)

// replyBuffer is the number of messages buffered for each build's listener.
const replyBuffer = 1024

// Replies consumes a client's reply queue and routes each message to a listener by correlation ID. Messages
// with no listener are dropped, because the queue also receives the results of other clients' builds.
type Replies struct {
	conn     *Conn
	client   string
	onForged func(Delivery, error)

	mu        sync.Mutex
	listeners map[string]chan Delivery
}

// NewReplies declares the client's reply queue. If onForged is not nil, it is called for each message that
// was not sent by a builder.
func NewReplies(ctx context.Context, conn *Conn, client string, onForged func(Delivery, error)) (*Replies, error) {
	if err := Declare(ctx, conn, ReplyTopology(client)); err != nil {
		return nil, err
	}
	return &Replies{conn: conn, client: client, onForged: onForged, listeners: map[string]chan Delivery{}}, nil
}

// Run consumes the queue until ctx is done.
func (r *Replies) Run(ctx context.Context) error {
	return r.conn.Consume(ctx, ReplyQueue(r.client), 64, func(_ context.Context, d Delivery) error {
		if _, err := d.Builder(); err != nil {
			if r.onForged != nil {
				r.onForged(d, err)
			}
			return nil
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		listener, ok := r.listeners[d.CorrelationID]
		if !ok {
			return nil
		}
		for {
			select {
			case listener <- d:
				return nil
			default:
			}
			select { // slow listener: drop the oldest progress message, so that the result is not lost
			case <-listener:
			default:
			}
		}
	})
}

// Subscribe subscribes to a build's progress and result. Call it before publishing the request. The caller must
// call stop, which closes the channel.
func (r *Replies) Subscribe(ctx context.Context, id string) (answers <-chan Delivery, stop func(context.Context) error, err error) {
	progress := Binding{Answers, KeyBuildProgress(id)}
	if err := r.conn.Bind(ctx, ReplyQueue(r.client), progress); err != nil {
		return nil, nil, err
	}
	listener := make(chan Delivery, replyBuffer)
	r.mu.Lock()
	r.listeners[id] = listener
	r.mu.Unlock()
	var once sync.Once
	return listener, func(ctx context.Context) error {
		var err error
		once.Do(func() {
			r.mu.Lock()
			delete(r.listeners, id)
			close(listener)
			r.mu.Unlock()
			err = r.conn.Unbind(ctx, ReplyQueue(r.client), progress)
		})
		return err
	}, nil
}
