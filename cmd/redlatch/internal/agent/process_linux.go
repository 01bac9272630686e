package agent

import (
	"bytes"
	"os"
	"strconv"
)

func (p osProcess) state() processState {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(p.Pid) + "/stat")
	// The state follows the program's name, which can contain any character.
	if err == nil && bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" T")) {
		return stopped
	}
	return running
}
