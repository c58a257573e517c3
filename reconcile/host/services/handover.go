package services

import "slices"

// predecessor is an earlier process of a service. It keeps running, unsupervised, until its successor is healthy.
type predecessor struct {
	ProcessID
	Program Program `json:"program"`
}

// HandOver is like [Supervisor.Start], but leaves the service's processes running beside the new one until
// [Supervisor.Proved] or [Supervisor.Stop] is called.
func (s *Supervisor) HandOver(id, spec, trigger string, p Program) error {
	if err := p.checkExecutable(); err != nil && s.Status()[id].Running {
		return err
	}
	record := serviceRecord{ID: id, Spec: spec, Trigger: trigger, Program: p, Boot: bootID()}
	if u := s.stopSupervising(id); u != nil {
		s.mu.Lock()
		record.Predecessors = slices.Clone(u.record.Predecessors)
		if u.proc != nil {
			record.Predecessors = append(record.Predecessors, predecessor{ProcessID: u.proc.ProcessID, Program: u.record.Program})
		}
		s.mu.Unlock()
	}
	record.Predecessors = slices.DeleteFunc(record.Predecessors, func(old predecessor) bool { return !old.Alive() })
	return s.startService(record)
}

// stopPredecessors terminates a service's earlier processes, newest first, and waits for them to exit.
func (s *Supervisor) stopPredecessors(id string) {
	var predecessors []predecessor
	s.mu.Lock()
	if u := s.units[id]; u != nil {
		predecessors = u.record.Predecessors
	}
	s.mu.Unlock()
	for _, old := range slices.Backward(predecessors) {
		if old.Alive() {
			signal, timeout := old.Program.stopSignalAndTimeout()
			terminateProcess(&process{ProcessID: old.ProcessID}, signal, timeout)
		}
	}
}

func (r serviceRecord) handingOver() bool {
	return slices.ContainsFunc(r.Predecessors, predecessor.Alive)
}
