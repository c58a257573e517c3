package logmerge

import "time"

// Window merges logs that arrive in batches, as they do when several nodes are followed. It holds each batch for
// a while, so that older lines from slower nodes can still be put before it. The zero value is empty.
type Window struct {
	batches []batch
}

type batch struct {
	logs [][]Line
	due  time.Time
}

// Add holds the logs of one response until due. A batch is not due before the batches that were added earlier.
func (w *Window) Add(due time.Time, logs ...[]Line) {
	w.batches = append(w.batches, batch{logs, due})
}

// Due returns when [Window.Take] should next be called, or false if the window is empty.
func (w *Window) Due() (time.Time, bool) {
	if len(w.batches) == 0 {
		return time.Time{}, false
	}
	return w.batches[0].due, true
}

// Take removes and merges the batches that are due at now, and those lines of later batches that belong between
// their lines. Line times are compared only with each other, so a node's clock need not agree with now.
func (w *Window) Take(now time.Time) []Line {
	due := 0
	for due < len(w.batches) && !w.batches[due].due.After(now) {
		due++
	}
	return w.take(due)
}

// Flush removes and merges all lines.
func (w *Window) Flush() []Line { return w.take(len(w.batches)) }

func (w *Window) take(due int) []Line {
	if due == 0 {
		return nil
	}
	type source struct{ node, resource string }
	var (
		taken  [][]Line
		index  = map[source]int{}  // position in taken
		held   = map[source]bool{} // a line stays in the window, so the source's later lines must stay too
		newest time.Time           // of the due batches
	)
	for i, b := range w.batches {
		for j, log := range b.logs {
			for ; len(log) > 0; log = log[1:] {
				line, from := log[0], source{log[0].Node, log[0].Resource}
				if i < due && line.Time.After(newest) {
					newest = line.Time
				}
				if held[from] = held[from] || line.Time.After(newest); held[from] {
					break
				}
				if _, known := index[from]; !known {
					index[from], taken = len(taken), append(taken, nil)
				}
				taken[index[from]] = append(taken[index[from]], line)
			}
			b.logs[j] = log
		}
	}
	w.batches = w.batches[due:]
	return Merge(taken...)
}
