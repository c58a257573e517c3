//go:build !linux

package idlememory

func evictProgram() {}
