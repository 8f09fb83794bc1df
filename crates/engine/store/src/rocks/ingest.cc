// The calls on SST files that RocksDB's C API lacks. ingest.rs and rebuild/table.rs declare and use them.

#include <rocksdb/advanced_compression.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/version.h>

#include <algorithm>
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

// The C API ingests into one column family at a time, which is not atomic. The files of one must be adjacent.
extern "C" FileIngestionHandle* anabranch_ingestion_prepare(Handle<DB>* db, Handle<ColumnFamilyHandle>* const* families,
                                                            const char* const* paths, size_t count, char** error) {
  std::vector<IngestExternalFileArg> files;
  for (size_t i = 0; i < count; i++) {
    if (files.empty() || files.back().column_family != families[i]->rep) files.emplace_back();
    files.back().column_family = families[i]->rep;
    files.back().external_files.push_back(paths[i]);
    files.back().options.move_files = true;
    files.back().options.fill_cache = false;
  }
  std::unique_ptr<FileIngestionHandle> prepared;
  report(db->rep->PrepareFileIngestion(files, &prepared), error);
  return prepared.release();
}

// Frees `prepared`.
extern "C" void anabranch_ingestion_commit(Handle<DB>* db, FileIngestionHandle* prepared, char** error) {
  report(db->rep->CommitFileIngestionHandle(std::unique_ptr<FileIngestionHandle>(prepared)), error);
}

// Frees `prepared`, which removes RocksDB's links to the files.
extern "C" void anabranch_ingestion_abort(FileIngestionHandle* prepared) { delete prepared; }

// Returns the largest sequence number in a file. Unless it fails, the caller must free both strings.
extern "C" uint64_t anabranch_table_describe(const char* path, char** family, char** host_id, char** error) {
  SstFileReader reader{Options()};
  Status opened = reader.Open(path);
  report(opened, error);
  if (!opened.ok()) return 0;
  auto properties = reader.GetTableProperties();
  *family = strdup(properties->column_family_name.c_str());
  *host_id = strdup(properties->db_host_id.c_str());
  return properties->HasKeyLargestSeqno() ? properties->key_largest_seqno : 0;
}

// Replaces `key` with the start of the file's first key at or above it. Returns false if there is none.
extern "C" bool anabranch_table_seek(const char* path, char* key, size_t length, char** error) {
  SstFileReader reader{Options()};
  Status opened = reader.Open(path);
  report(opened, error);
  if (!opened.ok()) return false;
  ReadOptions options;
  std::unique_ptr<Iterator> entries(reader.NewIterator(options));
  entries->Seek(Slice(key, length));
  report(entries->status(), error);
  if (entries->Valid()) memcpy(key, entries->key().data(), std::min(length, entries->key().size()));
  return entries->Valid();
}
