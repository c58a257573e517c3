package runner

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

// serve runs a set's turns until the test ends.
func serve(t *testing.T, take func(*Turn) Result) *Set {
	s := NewSet(&timing.Default, func() {})
	d := &Dispatcher{Set: s, Retries: true, Take: func(_ context.Context, turn *Turn) Result { return take(turn) }}
	var running sync.WaitGroup
	running.Go(func() { d.Run(t.Context(), func() bool { return false }) })
	t.Cleanup(func() {
		running.Wait()
		d.Wait()
	})
	return s
}

// eventLog collects the events of concurrent turns.
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (l *eventLog) add(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, fmt.Sprintf(format, args...))
}

func (l *eventLog) want(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.events, want) {
		t.Errorf("events = %q, want %q", l.events, want)
	}
}

func TestRenewInterruptsOnlyItsModule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log eventLog
		s := serve(t, func(turn *Turn) Result {
			<-turn.Current.Done()
			log.add("%s interrupted", turn.Module)
			return Interrupted
		})
		s.Renew("a", "b")
		log.want(t)
		s.Request("a")
		s.Renew("b")
		log.want(t, "b interrupted")
	})
}

func TestFailedRunnerOnlyObservesUntilItsBackoffEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log eventLog
		start := time.Now()
		s := serve(t, func(turn *Turn) Result {
			log.add("%s %t", time.Since(start), turn.Applies)
			return Failed
		})
		s.Renew("a")
		synctest.Wait()
		s.Notify("a")
		s.Notify("a")
		time.Sleep(10 * time.Second)
		log.want(t, "0s true", "100ms false", "3s true", "9s true")
	})
}

func TestWaitsThatFormACycleEnd(t *testing.T) {
	for name, strict := range map[string]string{"no strict wait": "", "first strict": "a", "last strict": "c"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := serve(t, func(turn *Turn) Result {
					time.Sleep(time.Duration(turn.Module[0])) // in the order of the names
					next := map[string]string{"a": "b", "b": "c", "c": "a"}[turn.Module]
					turn.Await(turn.Current, Need{Module: next, Stage: Finished, Strict: turn.Module == strict})
					return Done
				})
				s.Renew("a", "b", "c")
				time.Sleep(time.Second)
				if settled, _ := s.Settled(); !settled {
					t.Errorf("unfinished modules = %q, want none", s.Unfinished())
				}
			})
		})
	}
}

func TestAwaitOthersIgnoresLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log eventLog
		start := time.Now()
		s := serve(t, func(turn *Turn) Result {
			switch turn.Module {
			case "host":
				err := turn.AwaitOthers()
				log.add("%s %v", time.Since(start), err)
			case "earlier":
				time.Sleep(time.Minute)
			default:
				<-turn.Current.Done()
			}
			return Done
		})
		s.Renew("host", "earlier")
		synctest.Wait()
		s.Renew("later")
		time.Sleep(time.Hour)
		log.want(t, "1m0s <nil>")
	})
}

func TestOnlyLastingWaitsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serve(t, func(turn *Turn) Result {
			defer turn.Note("its database")()
			time.Sleep(time.Minute)
			return Done
		})
		s.Renew("a")
		for _, step := range []struct {
			after time.Duration
			want  string
		}{{time.Second, ""}, {2 * time.Second, "its database"}, {time.Minute, ""}} {
			time.Sleep(step.after)
			if got := s.Waits()["a"]; got != step.want {
				t.Errorf("wait after another %s = %q, want %q", step.after, got, step.want)
			}
		}
	})
}

func TestSlotsServeInOrderAndOutlastStalledWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log eventLog
		slots, start := NewSlots(1), time.Now()
		for _, name := range []string{"stalled", "b", "c"} {
			go func() {
				release, err := slots.Take(t.Context(), time.Minute)
				log.add("%s %s %v", name, time.Since(start), err)
				if name != "stalled" {
					time.Sleep(time.Second)
					release()
				}
			}()
			synctest.Wait()
		}
		time.Sleep(time.Hour)
		log.want(t, "stalled 0s <nil>", "b 1m0s <nil>", "c 1m1s <nil>")
	})
}
