// The parts of ingestion that RocksDB's C API lacks. ingest.rs declares and uses them.

#include <rocksdb/advanced_compression.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/version.h>

#include <cstring>

using namespace rocksdb;

// Each handle of the C API begins with a pointer to its C++ object. Source: RocksDB, db/c.cc.
template <typename T>
struct Handle {
  T* rep;
};

static void report(const Status& status, char** error) {
  if (!status.ok()) *error = strdup(status.ToString().c_str());
}

extern "C" bool anabranch_headers_match_library() {
  return GetRocksVersionAsString(false) == std::to_string(ROCKSDB_MAJOR) + "." + std::to_string(ROCKSDB_MINOR);
}

// The C API's writer always evicts its file from the page cache, and cannot use a compression manager.
extern "C" Handle<SstFileWriter>* anabranch_writer_create(Handle<DB>* db, Handle<ColumnFamilyHandle>* family,
                                                          const char* host_id, bool evicts) {
  Options options = db->rep->GetOptions(family->rep);
  options.db_host_id = host_id;
  // Tries only one block in ten while most blocks do not compress. The file's format stays the same.
  if (options.compression != kNoCompression) options.compression_manager = CreateAutoSkipCompressionManager();
  return new Handle<SstFileWriter>{new SstFileWriter(EnvOptions(options), options, family->rep, evicts, Env::IO_HIGH)};
}

// The C API ingests into one column family at a time, which is not atomic.
extern "C" FileIngestionHandle* anabranch_ingestion_prepare(Handle<DB>* db, Handle<ColumnFamilyHandle>* const* families,
                                                            const char* const* paths, size_t count, char** error) {
  std::vector<IngestExternalFileArg> files(count);
  for (size_t i = 0; i < count; i++) {
    files[i].column_family = families[i]->rep;
    files[i].external_files = {paths[i]};
    files[i].options.move_files = true;
    files[i].options.fill_cache = false;
  }
  std::unique_ptr<FileIngestionHandle> prepared;
  report(db->rep->PrepareFileIngestion(files, &prepared), error);
  return prepared.release();
}

// Frees `prepared`.
extern "C" void anabranch_ingestion_commit(Handle<DB>* db, FileIngestionHandle* prepared, char** error) {
  report(db->rep->CommitFileIngestionHandle(std::unique_ptr<FileIngestionHandle>(prepared)), error);
}
