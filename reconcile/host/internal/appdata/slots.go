package appdata

import (
	"context"
	"sync"

	"github.com/mesh-control/mesh/reconcile/command"
)

// slotsPerClass is how many commands of one [workClass] run at a time.
const slotsPerClass = 4

// workClass groups the commands that may wait for each other.
type workClass int

const (
	localWork      workClass = iota // restore points, and the steps of a restore that use only the node
	targetWork                      // downloads, and the short steps at the target
	backgroundWork                  // uploads and trials, which can take hours
	workClasses
)

func classify(kind string, in command.BackupIn) workClass {
	stopsTrial := kind == command.RestoreTrial.Name && len(in.Parts) == 0
	if in.Point != "" || in.Upload != "" || in.DumpOnly || stopsTrial {
		return localWork
	}
	switch kind {
	case command.BackupSave.Name, command.RestoreTrial.Name:
		return backgroundWork
	case command.RestoreSwap.Name, command.RestoreCommit.Name, command.RestoreRevert.Name, command.BackupEscrow.Name:
		return localWork
	}
	return targetWork
}

// classSlots limits the running commands of each class. The zero value is ready for use.
type classSlots [workClasses]struct {
	once  sync.Once
	taken chan struct{}
}

func (s *classSlots) take(ctx context.Context, class workClass) (release func(), _ error) {
	slots := &s[class]
	slots.once.Do(func() { slots.taken = make(chan struct{}, slotsPerClass) })
	select {
	case slots.taken <- struct{}{}:
		return func() { <-slots.taken }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
