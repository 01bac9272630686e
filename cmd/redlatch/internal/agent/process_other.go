//go:build !linux && !darwin

package agent

func (osProcess) state() processState { return running }
