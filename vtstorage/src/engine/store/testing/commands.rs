//! Shorthands for the commands that an operator gives a standalone store.

use crate::engine::error::StorageError;
use crate::engine::store::engine::Engine;
use common::cluster::{ClusterCommand, FlagSetting, TenantChange};

impl Engine {
    pub(crate) fn retention(&self) -> FlagSetting<u64> {
        self.standalone_state().standalone_retention()
    }

    pub(crate) async fn change_tenant(&self, change: TenantChange) -> Result<(), StorageError> {
        self.apply_standalone(ClusterCommand::Tenant(change)).await?.unwrap();
        Ok(())
    }

    pub(crate) async fn set_retention(&self, seconds: u64) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::SetRetention { seconds }).await
    }

    pub(crate) async fn empty_trash(&self, before: u32) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::EmptyTrash { before }).await
    }

    pub(crate) async fn restore_evicted_from(&self, day: u32) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::RestoreDaysFrom(day)).await
    }

    async fn apply_and_maintain(&self, command: ClusterCommand) -> Result<(), StorageError> {
        self.apply_standalone(command).await?.unwrap();
        self.maintain().await
    }
}
