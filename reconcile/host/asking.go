package host

import (
	"context"
	"sync"
)

// asking runs a container's comparison beside its health wait, which still notices a crash.
type asking struct {
	start  func() // may be called repeatedly
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// prepareAsking returns an asking that calls route once the container may get requests. comparison may be nil. A first release gets them
// at once, because nothing else could serve them.
func (u *moduleUpdate) prepareAsking(w DesiredResource, comparison *comparison, route func() error) *asking {
	ctx, cancel := context.WithCancel(u.active)
	a := &asking{cancel: cancel, done: make(chan struct{})}
	u.askings.Store(w.ID, a)
	compare := func() {
		defer close(a.done)
		defer u.turn.Note(w.ID + " to answer as well as the previous version")()
		a.err = comparison.await(ctx)
		switch {
		case a.err == nil:
			u.logIngressError(w.ID, route())
		case ctx.Err() == nil:
			u.failResource(w.ID, withLogTail(a.err, u.engine.Tail(ctx, comparison.container, tailLines)))
		}
	}
	a.start = sync.OnceFunc(func() {
		if ctx.Err() == nil && (comparison == nil || comparison.previous.Container == "") {
			u.logIngressError(w.ID, route())
		}
		if ctx.Err() != nil || comparison == nil {
			close(a.done)
			return
		}
		go compare()
	})
	return a
}

func (a *asking) wait() error {
	<-a.done
	return a.err
}

// stop ends the asking, also if it has not started.
func (a *asking) stop() {
	a.cancel()
	a.start()
	<-a.done
}

// awaitAsking waits until a resource's new container has been compared with its predecessor, or has failed.
func (u *moduleUpdate) awaitAsking(id string) {
	if a, found := u.askings.Load(id); found {
		<-a.(*asking).done
	}
}
