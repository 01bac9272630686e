package elapsed

import (
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

var querySystemInformation = syscall.NewLazyDLL("ntdll.dll").NewProc("NtQuerySystemInformation")

// interruptTime is KUSER_SHARED_DATA.InterruptTime, which the kernel maps into every process. It
// writes high2 first and high1 last.
var interruptTime = (*struct{ low, high1, high2 atomic.Uint32 })(unsafe.Add(nil, 0x7ffe0008))

// Uptime returns the time since boot, including sleep. It reads the counter behind Go's monotonic
// clock, so it advances together with [Now], in ticks of up to 16ms.
func Uptime() time.Duration {
	const unit = 100 * time.Nanosecond
	for {
		high, low := interruptTime.high1.Load(), interruptTime.low.Load()
		if high == interruptTime.high2.Load() {
			return time.Duration(int64(high)<<32|int64(low)) * unit
		}
	}
}

// BootID identifies the period in which [Uptime] has not restarted, or is "" if that is unknown.
// Hibernation and Fast Startup preserve the kernel, and so continue that period.
func BootID() string {
	const systemTimeOfDayInformation = 3
	var info struct{ bootTime, _, _, _, bootTimeBias, _ int64 }
	status, _, _ := querySystemInformation.Call(systemTimeOfDayInformation, uintptr(unsafe.Pointer(&info)), unsafe.Sizeof(info), 0)
	if status != 0 {
		return ""
	}
	// Setting the wall clock adds the same amount to both fields.
	return strconv.FormatInt(info.bootTime-info.bootTimeBias, 16)
}
