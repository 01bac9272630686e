package filestore

import (
	"context"
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/driver"
)

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {
			syscall.ENOSPC, syscall.EIO, syscall.EMFILE, context.DeadlineExceeded,
		},
		false: {
			syscall.ENOTDIR, syscall.ENAMETOOLONG, syscall.EINVAL, fs.ErrNotExist,
		},
	} {
		for _, err := range errs {
			if f, _ := errors.AsType[*driver.Fault](new(Store).fault("", "file", err)); f.Kind != driver.Unavailable || driver.Outage(f) != want {
				t.Errorf("%v: kind %d, outage %v; want Unavailable, outage %v", err, f.Kind, driver.Outage(f), want)
			}
		}
	}
}
