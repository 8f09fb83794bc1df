"""An amazon_kclpy processor that appends each record to the file that its argument names, and finishes its shard."""

import sys

from amazon_kclpy import kcl
from amazon_kclpy.v3.processor import RecordProcessorBase


class Processor(RecordProcessorBase):
    def process_records(self, batch):
        with open(sys.argv[1], "a", encoding="utf-8") as output:
            output.writelines(f"{record.partition_key} {record.binary_data.decode()}\n" for record in batch.records)
        batch.checkpointer.checkpoint(batch.records[-1].sequence_number, batch.records[-1].sub_sequence_number)

    def _checkpoint(self, event):
        event.checkpointer.checkpoint()

    def _ignore(self, _event):
        pass

    shard_ended = shutdown_requested = _checkpoint
    initialize = lease_lost = _ignore


kcl.KCLProcess(Processor()).run()
