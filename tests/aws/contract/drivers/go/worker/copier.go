package main

import (
	"cmp"
	"context"
	"log"
	"math"
	"strconv"
	"strings"
	"time"

	"anabranch"
)

// copier has the settings that belong to copy_to. See driver_programs.py.
type copier struct {
	producer        *anabranch.Producer
	left            int
	invalid, taking string
	failing         *anabranch.Result
}

func newCopier(settings map[string]string) *copier {
	if settings["copy_to"] == "" {
		return nil
	}
	linger, _ := strconv.Atoi(settings["linger_seconds"])
	copies, _ := strconv.Atoi(settings["copies"])
	client := anabranch.Client{Endpoints: strings.Fields(settings["copy_endpoint"])}
	options := anabranch.ProducerOptions{Client: client, Linger: time.Duration(linger) * time.Second}
	producer, err := anabranch.NewProducer(settings["copy_to"], options)
	if err != nil {
		log.Fatal(err)
	}
	return &copier{producer: producer, left: cmp.Or(copies, math.MaxInt), invalid: settings["invalid_at"], taking: settings["taking"]}
}

func (c *copier) copy(ctx context.Context, record anabranch.Record) (err error) {
	// A derived context counts as the handler's.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.failing != nil {
		c.take(ctx, strings.TrimPrefix(c.taking, "later_"))
	}
	c.left--
	if string(record.Data) == c.invalid {
		if c.failing, err = c.producer.Put(ctx, "", record.Data); err == nil {
			c.take(ctx, c.taking)
		}
	} else if c.left >= 0 {
		_, err = c.producer.Put(ctx, record.PartitionKey, record.Data)
	}
	return err
}

func (c *copier) take(ctx context.Context, way string) {
	switch way {
	case "wait":
		_, _ = c.failing.Wait(ctx)
	case "flush":
		_ = c.producer.Flush(ctx)
	default:
		return
	}
	c.failing = nil
}
