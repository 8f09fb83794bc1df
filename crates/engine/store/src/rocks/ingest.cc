// The calls on SST files that RocksDB's C API lacks. The Rust modules that use them declare them.

#include <rocksdb/advanced_compression.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_reader.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/table.h>
#include <rocksdb/table_properties.h>
#include <rocksdb/version.h>

#include <algorithm>
#include <cstring>
#include <map>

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

static const std::string POSITIONS = "anabranch.positions";

// Writes the property that series.rs reads. Tombstones count like entries.
class Positions : public TablePropertiesCollector {
  static constexpr size_t KEY_BYTES = 18;
  static constexpr unsigned SLOTS = 512;
  // Big-endian, so that they compare like their numbers.
  std::map<unsigned, std::pair<std::string, std::string>> bounds;
  bool is_known = true;

  Status AddUserKey(const Slice& key, const Slice&, EntryType type, SequenceNumber, uint64_t) override {
    if (type == kEntryRangeDeletion || (!key.empty() && key.size() < KEY_BYTES)) is_known = false;
    if (!is_known || key.empty()) return Status::OK();
    unsigned slot = (uint8_t(key[2]) << 8 | uint8_t(key[3])) % SLOTS;
    std::string position(key.data() + 4, 8);
    auto& [lowest, highest] = bounds.try_emplace(slot, position, position).first->second;
    if (position < lowest) lowest = position;
    if (position > highest) highest = position;
    return Status::OK();
  }

  Status Finish(UserCollectedProperties* properties) override {
    std::string value;
    for (auto& [slot, both] : bounds) value += std::string{char(slot >> 8), char(slot)} + both.first + both.second;
    if (is_known) properties->emplace(POSITIONS, value);
    return Status::OK();
  }

  UserCollectedProperties GetReadableProperties() const override { return {}; }
  const char* Name() const override { return "AnabranchPositions"; }
};

class PositionsFactory : public TablePropertiesCollectorFactory {
  TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Positions; }
  const char* Name() const override { return "AnabranchPositions"; }
};

// The C API's options and table properties begin with their C++ object.
extern "C" void anabranch_record_positions(Options* options) {
  options->table_properties_collector_factories.push_back(std::make_shared<PositionsFactory>());
}

// Returns null if the file lacks the property.
extern "C" const char* anabranch_table_positions(const TableProperties* table, size_t* length) {
  auto found = table->user_collected_properties.find(POSITIONS);
  if (found == table->user_collected_properties.end()) return nullptr;
  *length = found->second.size();
  return found->second.data();
}

// The lowest number at or above `from` of the column family's files, or 0.
extern "C" uint64_t anabranch_table_next(Handle<DB>* db, Handle<ColumnFamilyHandle>* family, uint64_t from) {
  ColumnFamilyMetaData listed;
  db->rep->GetColumnFamilyMetaData(family->rep, &listed);
  uint64_t next = 0;
  for (auto& level : listed.levels)
    for (auto& file : level.files)
      if (file.file_number >= from && (next == 0 || file.file_number < next)) next = file.file_number;
  return next;
}

// Opens a file without any cache. The iterator closes it. Returns null if it fails.
extern "C" Handle<Iterator>* anabranch_table_iterator(const char* path, char** error) {
  BlockBasedTableOptions table;
  table.no_block_cache = true;
  Options options;
  options.table_factory.reset(NewBlockBasedTableFactory(table));
  auto reader = std::make_unique<SstFileReader>(options);
  Status opened = reader->Open(path);
  report(opened, error);
  if (!opened.ok()) return nullptr;
  Iterator* entries = reader->NewIterator(ReadOptions());
  entries->RegisterCleanup([](void* file, void*) { delete static_cast<SstFileReader*>(file); }, reader.release(), nullptr);
  return new Handle<Iterator>{entries};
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
