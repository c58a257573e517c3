package logarchive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	batchBytes = 128 << 10
	stampBytes = 20 // a stored line's time, and the space after it
)

// ErrNoRoom means that lines were not stored, because the disk is nearly full.
var ErrNoRoom = errors.New("the disk is nearly full")

// Copy stores the lines that a container has written since the last call.
func (a *Archive) Copy(ctx context.Context, c Container) error { return a.copyLog(ctx, c, false) }

// Finish stores the last lines of a container that is about to be removed, and records those that it cannot store as lost. It
// interrupts a Copy of that container.
func (a *Archive) Finish(ctx context.Context, c Container) error { return a.copyLog(ctx, c, true) }

func (l *containerLog) stopCopy() {
	if l.cancelCopy != nil {
		l.cancelCopy()
	}
}

// logCopy is a Copy or Finish in progress.
type logCopy struct {
	resumedRead
	config Config
	module *moduleLogs
	log    *containerLog
	batch  []byte
	period Period // of batch
}

func (a *Archive) copyLog(ctx context.Context, c Container, final bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := a.moduleOf(c.Resource)
	log, position := m.startCopy(c, final, cancel)
	if log == nil {
		return nil
	}
	copying := logCopy{config: a.config, module: m, log: log}
	copying.resumedRead = resumedRead{engine: a.config.Engine, id: c.ID, completeOnly: !final, position: position}
	var writeErr error
	copying.onLine = func(at time.Time, line string) {
		if writeErr != nil {
			return
		}
		if writeErr = copying.add(ctx, at, line); writeErr != nil {
			cancel()
		}
	}
	tails := allTails
	if final {
		tails = finalTails
	}
	err := copying.run(ctx, tails)
	if err = cmp.Or(writeErr, err); err == nil {
		err = copying.flush(ctx)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if final {
		if err != nil && !log.Finished {
			log.recordLoss(Period{log.Position.Time, time.Now()})
		}
		log.finishing, log.Finished, log.unsaved = false, true, true
	}
	return errors.Join(err, m.save())
}

// startCopy makes the caller the only writer of a container's log. It returns nil during a Finish, and for a Copy after one.
func (m *moduleLogs) startCopy(c Container, final bool, cancel context.CancelFunc) (*containerLog, Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	log := cmp.Or(m.logs[c.ID], &containerLog{index: index{Container: c}})
	if log.finishing || (log.Finished && !final) {
		return nil, Position{}
	}
	log.stopCopy()
	m.logs[c.ID], log.cancelCopy, log.finishing = log, cancel, final
	return log, log.Position
}

func (l *containerLog) recordLoss(p Period) {
	l.Lost.include(p)
	l.unsaved = true
}

func (c Config) cleanLine(resource, line string) string {
	return strings.ToValidUTF8(c.Redact(resource, line), "\uFFFD")
}

func (c *logCopy) add(ctx context.Context, at time.Time, line string) error {
	if at.IsZero() {
		at = time.Now()
	}
	c.batch = fmt.Appendf(c.batch, "%019d %s\n", at.UnixNano(), c.config.cleanLine(c.log.Resource, line))
	c.period.include(Period{at, at})
	if len(c.batch) < batchBytes {
		return nil
	}
	return c.flush(ctx)
}

// flush appends the batch to the container's last segment, or to a new one.
func (c *logCopy) flush(ctx context.Context) error {
	if len(c.batch) == 0 {
		return nil
	}
	if !c.config.HasRoom() {
		return ErrNoRoom
	}
	c.module.mu.Lock()
	defer c.module.mu.Unlock()
	if err := ctx.Err(); err != nil { // another copy has taken over, or the module was deleted
		return err
	}
	log := c.log
	target, at := segment{Number: log.Created + 1}, len(log.Segments)
	if at > 0 && log.Segments[at-1].Size < segmentBytes && c.period.To.Sub(log.Segments[at-1].From) < segmentSpan {
		target, at = log.Segments[at-1], at-1
	}
	if err := c.write(target); err != nil {
		return err
	}
	target.Size += int64(len(c.batch))
	target.include(c.period)
	log.Segments = append(log.Segments[:at], target)
	log.Created, log.Position, log.unsaved = target.Number, c.position, true
	if !c.lost.To.IsZero() {
		log.recordLoss(c.lost)
	}
	c.batch, c.period = c.batch[:0], Period{}
	return c.module.evict(c.config.ModuleBytes, time.Time{})
}

func (c *logCopy) write(s segment) error {
	if err := os.MkdirAll(c.module.dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(c.module.segmentFile(c.id, s), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(c.batch, s.Size)
	return errors.Join(err, f.Close())
}
